"""Give each key that is `auto` its value. Specs by hand and written specs both pass through here when they are loaded.

resolve      the one function that fills in a spec, part by part; resolver: how a part is filled in, and recorded
survey       what a source's rows are: the kind of answer, its rule, their language, their number
aim, traits  what the rows are for
split, training, anchors, evaluation, select      the choices for each part; measures: those that need only the rows

An operation or method makes its own choices in `Params.choose_auto`.
"""
