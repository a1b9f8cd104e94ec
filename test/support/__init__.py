"""Support code for tests and benchmarks. Production code never imports it, and its names are not a stable API.

May import: everything.
"""
