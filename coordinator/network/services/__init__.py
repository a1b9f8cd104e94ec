"""Stores and serves the Service kind, and allocates virtual IPs. `network.core.endpoints` computes endpoints."""
