"""A person's decisions on rows: their file, the rows that they mean, and what they make of them (docs/review.md)."""
