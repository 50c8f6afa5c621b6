"""How Refinery reads text. Each job is done here and nowhere else; tests/test_layout.py looks for copies.

sentences.py    where sentences end, by sentencex
words.py        words, also with offsets and in scripts without spaces; how much wording two texts share
bare_words.py   the words of a short answer with their signs, for the rules `contains` and `last_word`
grammar.py      English function words, by class (grammar.toml)
stems.py        stems, by Snowball
numbers.py      numbers, in digits and in words
names.py        proper names and quoted texts
negation.py     whether a text denies something, or opens with yes or no
markdown.py     lists, and by markdown-it-py tables, headings and fences

sentencex and snowballstemmer are pinned, since what they return enters scores. A change of a rule here needs a new
version of the operations and benchmarks that use it. Benchmarks that must agree with their publisher's scorer, such as
IFEval, keep that scorer's rules.
"""
