"""Implements backups, scheduled backups, restore, and recovery from the loss of quorum.

May import: `cluster`, `store` and the layers below them.
"""
