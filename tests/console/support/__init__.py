"""The shared code of the tests, the demo and the screenshots."""
