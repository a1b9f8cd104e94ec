"""The device owner's terms: their files, change detection and enforcement.

May import: `core`, `device` and `state`.
"""
