"""Runs HAProxy on an ingress node. The agent imports this package only there, and no request passes through it.

Start with `node`, which keeps `proxy` in sync with the route table. See docs/adr/0050-ingress-proxy.md.
"""
