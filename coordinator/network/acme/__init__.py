"""Stores the ACME CA that an administrator chose for the fabric. `ingress.issuance` orders certificates from it."""
