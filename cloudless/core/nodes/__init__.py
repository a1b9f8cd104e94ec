"""Describes nodes: their labels, platforms, ports, GPUs, leases and the access that their owners allow."""
