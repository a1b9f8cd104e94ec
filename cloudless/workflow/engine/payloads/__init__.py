"""Handles the data of steps: its evaluation, its defaults, and the masking of sensitive values."""
