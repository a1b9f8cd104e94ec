"""The Workflow kind: storage and API. Its runs are in `workflows.runs`."""
