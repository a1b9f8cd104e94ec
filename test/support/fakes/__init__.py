"""In-memory runtimes, disks, networks and fabric models, most of them on virtual time.

May import: everything.
"""
