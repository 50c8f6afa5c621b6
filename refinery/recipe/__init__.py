"""Specs that Refinery writes itself. They are ordinary specs: nothing here runs a step or trains.

rows.py       what a file of rows holds: how many, which kind of answers, where its test rows are
settings.py   learning rate, epochs, LoRA and batch sizes for a model, its rows and this machine
sections.py   the parts of YAML that both specs share
spec_file.py  writing a spec once, and finding it again
finetune.py   `refinery init ROWS --model MODEL`
repair.py     `refinery repair TUNED --base BASE`
"""
