"""Defines the model and the manifest of the DisruptionBudget kind."""
