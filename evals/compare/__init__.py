"""Compute paired differences from the store. Every comparison uses these modules:

items.read        arms (a model each, with its runs) -> a panel of scores for each benchmark, and what was left out
comparable.judge  which scores are comparable
changes           the items that one run lost and gained against another, and their texts
estimates         differences, means and ratios of panels, with intervals over seeds and items
differences       one model minus another, computed once for tables and verdict; unpaired: the same without items
lines             a benchmark or a mean as a line of the record in `results`; Holm's correction over lines
pairs.compare     two models: `refinery compare`; metrics: on which metric
forgetting        all methods of a spec against its base and a baseline: reports
results           the record that both return
verdict           whether a model learnt the task and which skills it lost; outcomes: its record;
                  skill_verdict, task_verdict, spill_over, cut_off: its parts
delivery          which weights may go to the folder `model`
next_items        how many items of each skill a model is asked next
gates             conditions on such differences, for continuous integration
"""
