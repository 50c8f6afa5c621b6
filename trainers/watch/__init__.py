"""Monitoring during training."""
