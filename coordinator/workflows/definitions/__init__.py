"""Stores and serves the Workflow kind. Its runs are in `workflows.runs`."""
