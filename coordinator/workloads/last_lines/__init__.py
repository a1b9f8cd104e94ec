"""Keeps the last lines of failed containers in an on-disk table.

They are not part of a replica's status, because viewers may read a status and must not read output.
"""
