"""For other trainers: anchors and rows to give them, the evaluation of their weights, and `attribute --prove`."""
