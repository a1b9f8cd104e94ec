"""The Bucket kind: storage and API."""
