"""Learn from a teacher on the student's own text."""
