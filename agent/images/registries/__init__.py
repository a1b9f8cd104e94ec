"""Talks to OCI registries: finds their hosts, logs in, and fetches manifests and blobs."""
