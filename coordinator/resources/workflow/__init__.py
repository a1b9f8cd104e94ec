"""The Workflow kind: storage and API. Its runs are in `resources.run`."""
