"""Networking on one node: the bridge, replica addresses, host ports, service load balancing, DNS and isolation.

May import: `core` and `state`.
"""
