"""Makes pure network decisions: service endpoints, node subnets, address owners, and access to tunnels and images.

May import: `scheduler`, `policy` and the top-level modules of `core`.
"""
