"""Rows to checkpoints. One training passes these, in this order:

job               TrainJob: what is to be trained; its digest names the checkpoint
train             the flow that every method shares, from the job to the folder with weights and manifest
methods/          one file a method: Params, and `build(run)`, which makes the trainer; `prepare` and `plan` where its
                  rows or their order are its own
data              rows as token ids, by the model's own chat template
sft/ distill/ rl/ the trainers, each TRL's own with little changed; losses/ what they minimise
watch/loop        what all trainers have in common: order of rows, checkpoints, metrics
folder            what a checkpoint's folder holds
"""

from refinery import old_names

old_names.install()
