"""Tensor-level code for in-process models. Importing any of these modules imports torch."""
