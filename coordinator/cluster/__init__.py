"""Manages coordinators: joining, addresses, readiness, clone detection, CA renewal and rotation, and root keys.

May import: `store` and the layers below it.
"""
