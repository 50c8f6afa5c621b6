"""From the store to what a report shows."""
