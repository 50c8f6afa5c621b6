"""The weights of a training run: where they start (initial.py), which ones LoRA adapts (lora.py), and saving.py."""
