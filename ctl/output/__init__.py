"""Formats the output of commands: tables, JSON, YAML, JSONPath, times and progress.

May import: `app` and `arguments`.
"""
