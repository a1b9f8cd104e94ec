"""The ProxyConfig kind: storage and API. `ingress.served` applies the configs to routes."""
