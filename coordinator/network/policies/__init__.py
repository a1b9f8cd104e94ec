"""The NetworkPolicy kind: storage and API."""
