"""The DisruptionBudget kind: storage and API."""
