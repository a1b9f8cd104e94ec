"""`login` and `logout`."""
