"""Stores the TLS certificates of ingresses, which `ingress.issuance` writes.

`state` has the records and commands; `serving` is what the route table and the status of an ingress read.
"""
