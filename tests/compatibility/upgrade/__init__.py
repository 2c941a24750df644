"""A rolling upgrade from a released build and back, under load."""
