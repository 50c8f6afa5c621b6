"""What a file of rows is for, and what follows from that.

aim.py        the record, and how the rows tell it
traits.py     the traits of a manner that a file's answers share
training.py   the rows that each aim adds, and the method that learns them
solving.py    the steps that give a calculation the model's own solution
testing.py    each aim's benchmarks, and the skills that it is meant to change
"""
