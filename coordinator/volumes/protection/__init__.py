"""Defines the command and the RPCs of the fabric's default protection."""
