"""The Autoscaler kind: storage and API."""
