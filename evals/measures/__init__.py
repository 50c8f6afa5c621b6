"""Measurements of checkpoints other than benchmark scores."""
