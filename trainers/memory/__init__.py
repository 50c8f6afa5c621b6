"""What a run needs of the machine, and what to do if it has less.

use        what a method declares: the models that it keeps, and the tokens of a pass
estimate   the bytes that follow from that and from the model's shapes
fitting    settings with which a training run fits
inference  the precision and batch size of generation and scoring
peak       what each stage holds on a CPU, by those same estimates
forecast   that, and the time, as a run announces them
check      findings on a whole spec, before its first stage
host       the same for disk, host memory and bitsandbytes
retry      what happens when a training run is out of memory all the same
"""
