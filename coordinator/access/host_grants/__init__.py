"""The HostGrant kind: storage and API."""
