"""The DisruptionBudget kind in `cloudlessctl`."""
