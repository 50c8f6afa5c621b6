"""The weights of a training run: where they start, which ones LoRA adapts, their dtype, and how they are saved."""
