"""The device owner's terms: their files, change detection and enforcement.

May import: `device`, `state` and `core`.
"""
