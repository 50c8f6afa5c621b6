"""Samples of public data sets, drawn on first use. The project holds row numbers and digests, never the rows."""
