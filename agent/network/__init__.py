"""Manages networking on one node: the bridge, replica addresses, host ports, load balancing, DNS and isolation.

Start with `bridge` (replica networks) and `services` (virtual IPs, DNS and isolation). `dns` has the replicas'
resolver, and `firewall` works with the host's own firewall. `sleep` holds connections to sleeping services.

May import: `core` and `state`.
"""
