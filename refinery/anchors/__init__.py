"""The recipe inside somebody else's trainer (docs/own_trainer.md).

file.py         the anchors as token ids: written by `refinery anchors`, read by the callback
callback.py     AnchorCallback: when the KL term, the projection and the drift come in
divergence.py   the KL divergence from the weights before training, by the model's own forward pass
projection.py   the directions that updates avoid; trainers/sft uses them too

This runs in the other trainer's environment, under its versions of the libraries. So it imports only torch,
transformers and what that brings, and of Refinery only the errors.
"""
