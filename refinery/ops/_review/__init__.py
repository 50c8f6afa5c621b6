"""The rows that the decisions of a person mean, and what those make of them (docs/review.md)."""
