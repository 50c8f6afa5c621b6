"""Several settings crossed: sweeps and interactions."""
