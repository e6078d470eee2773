"""One peer under load."""
