"""Implements coordinator backups: the file format, copies in an external bucket, recovery copies and their key, and
requests for quorum recovery."""
