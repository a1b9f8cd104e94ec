"""Imports snapshots from external buckets, and watches the passwords of external repositories."""
