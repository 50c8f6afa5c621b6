"""Writing files safely: whole or not at all, and never over one of the user's."""
