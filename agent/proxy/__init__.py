"""Implements a loopback HTTP and SOCKS5 proxy, through which replicas without a network namespace reach services.

A host process has no resolver for the fabric's names and, on most devices, no route to other nodes. Its environment
contains the proxy's address and a password for the replica. ADR 0029 explains the choice of a proxy.

May import: `channels`, `core`, `network` and `runtime`.
"""
