"""Fabric-wide Prometheus metrics, and the authenticated `/metrics` endpoint.

May import: `rpc`, `sessions` and the layers below them.
"""
