"""Finds the Python packages and programs that a batch needs, and builds them for the platforms of its nodes."""
