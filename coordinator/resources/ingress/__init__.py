"""The Ingress kind: storage and API."""
