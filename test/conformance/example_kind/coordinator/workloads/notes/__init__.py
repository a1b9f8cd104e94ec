"""The Note kind: storage and API."""
