"""The published figures: their measurement, and the tables and charts that show them."""
