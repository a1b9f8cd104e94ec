"""Stores and serves the ProxyConfig kind. `ingress.served` applies the configs to routes."""
