"""Give each key that is `auto` its value. Specs by hand and written specs both pass through here when they are loaded.

survey       what a source's rows are: the kind of answer, its rule, their language, their number
aim, traits  what the rows are for
resolve      the one function that fills in a spec; an operation or method has its own part in `Params.choose_auto`
"""
