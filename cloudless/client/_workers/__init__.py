"""The library for workers of workflow steps."""
