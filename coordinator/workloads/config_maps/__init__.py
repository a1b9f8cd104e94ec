"""The ConfigMap kind: storage and API."""
