"""Settings that a training run measures instead of being told them.

measures.py   the drift from the base model, and the loss or the score on the task
marks.py      whether a generated answer is right
rate.py       `learning_rate: auto`: the first guess and the rule of the search
probe.py      the few steps that try a rate, and their stored results
pace.py       `schedule: until_learnt` and `max_drift`: when to back off and when to end
callback.py   applies that during training
"""
