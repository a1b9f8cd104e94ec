"""Exports the fabric-wide Prometheus metrics, and serves the authenticated `/metrics` endpoint.

May import: `rpc`, `sessions` and the layers below them.
"""
