"""The model and the manifest of the DisruptionBudget kind."""
