"""Worked answers: a calculation in steps, and its result.

signs.py       whether a prompt or an answer is a calculation
final.py       where a text gives its final answer
units.py       the unit of a result
equations.py   the arithmetic that a text states, and whether it is true
closing.py     how a reference gives its result, and the same form for another text
review.py      whether another solution may take a reference's place
"""
