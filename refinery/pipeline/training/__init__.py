"""The parts of the train stage: its jobs, the choice among their weights, and several processes."""
