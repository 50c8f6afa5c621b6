"""The further questions of `reword` that need no writer.

topics.py     what each row is about, and its key words
intents.py    the shipped wordings of common questions, and which rows they match
variants.py   a row's variants, made of both
openings.py   how much of its answer a variant is trained on
"""
