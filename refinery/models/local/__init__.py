"""Tensor-level code for in-process models. Most of these modules import torch."""
