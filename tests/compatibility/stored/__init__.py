"""Data directories that released builds wrote, and the tests that open them."""
