"""Reads the device owner's terms from their files, detects changes, and enforces them.

May import: `core`, `device` and `state`.
"""
