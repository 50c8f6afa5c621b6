"""Score checkpoints and compare the scores. A checkpoint passes through these packages in order:

benchmarks/       one file per benchmark: its items and scoring rule, as an lm-eval task
harness/          runs the model and stores a score and one row per item (harness/score.py is the flow)
compare/          loads them as arrays, rejects scores with different settings, and computes differences
stats/            arrays in, intervals out
measures/ foreign/ sandbox/   movement from the base; scores from other tools; running generated code
"""
