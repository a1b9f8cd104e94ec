"""Handles the JSON values of a run: their canonical text, templates and schemas."""
