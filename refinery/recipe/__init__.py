"""Specs that Refinery writes itself. They are ordinary specs: nothing here runs a step or trains.

rows.py       what a file of rows holds: how many, which kind of answers, where its test rows are
settings.py   learning rate, epochs and batch sizes for a model and its rows
outline.py    a spec as data with comments, and its YAML
sections.py   the parts that both specs share
cure.py       the parts that keep and test general skill
fit.py        applies --set, and fits the spec to this machine
spec_file.py  writing a spec once, and finding it again
finetune.py   `refinery init ROWS --model MODEL`
repair.py     `refinery repair TUNED --base BASE`
"""
