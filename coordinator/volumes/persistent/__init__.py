"""The Volume kind: storage and API."""
