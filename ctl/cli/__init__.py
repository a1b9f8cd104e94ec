"""Builds the command tree: lazy loading, shared options, completion and suggestions for unknown commands.

May import: `resources`, `output` and `app`; commands are loaded by name.
"""
