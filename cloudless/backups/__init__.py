"""Coordinator backups: the file format, copies in an external bucket, and requests for quorum recovery."""
