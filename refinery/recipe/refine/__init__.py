"""Refining a file of rows, and comparing two files, without a spec to write."""
