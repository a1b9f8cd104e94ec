"""Implements the DisruptionBudget kind in `cloudlessctl`."""
