"""The Quota kind: storage and API."""
