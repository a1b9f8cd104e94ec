"""Records client histories and checks them for linearizability.

May import: everything.
"""
