"""The ServiceAccount kind: storage and API."""
