"""Turns rows into checkpoints. A training run goes through these modules, in this order:

job               TrainJob: what to train; its digest names the checkpoint
train             the flow that every method shares, from the job to the folder with weights and manifest
methods/          one file per method: Params, and `build(run)`, which makes the trainer; `prepare` and `plan` if it has
                  custom rows or a custom row order
data              rows as token ids, by the model's own chat template
sft/ distill/ rl/ the trainers, each a thin subclass of TRL's; losses/ holds their losses
weights/          where the weights start, which ones LoRA adapts, and how they are saved
watch/loop        what all trainers have in common: order of rows, checkpoints, metrics
steering/         the measured learning rate, the drift, and when training ends
folder            what a checkpoint's folder holds
"""
