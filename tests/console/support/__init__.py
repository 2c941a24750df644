"""What the console's tests, its demo and its screenshots share."""
