"""Defines the ProxyConfig kind: the settings of a reverse proxy that the ingress replaces."""
