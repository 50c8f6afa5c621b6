"""Specs that Refinery writes itself. They are ordinary specs: nothing here runs a step or trains.

options.py    what the user says about a file of rows
columns/      which columns make the prompt and the answer, judged by the first rows
rows.py       what the file holds: how many rows, which kind of answers, where its test rows are
aims/         what the file is for, and the steps and tests of each aim
describe.py   what the user is told about that
faults.py     what is wrong with the rows; cleaning.py has the steps that cure it
rewriting.py  whether the answers are rewritten, and how that is verified
earlier.py    the tasks of a model that Refinery has trained before
settings.py   the budget of epochs, batch size and token limits for a model and its rows
outline.py    a spec as data with comments, and its YAML
sections.py   the parts that both specs share
cure.py       the parts that keep and test general skill
fit.py        applies --set, and fits the spec to this machine
spec_file.py  writing a spec once, and finding it again
finetune.py   `refinery init ROWS --model MODEL`
refine/       `refinery refine FILE --model MODEL`, and `refinery diagnose BEFORE AFTER`
repair.py     `refinery repair TUNED --base BASE`
"""
