"""Stores and serves the DisruptionBudget kind."""
