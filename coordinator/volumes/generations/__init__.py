"""Nodes and volumes that return with older contents: their records, and their acceptance by a user."""
