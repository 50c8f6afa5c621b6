"""For other trainers: anchors and rows to give them, and the evaluation of their weights."""
