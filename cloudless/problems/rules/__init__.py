"""Holds the rules of `find_problems`, one module for each subject."""
