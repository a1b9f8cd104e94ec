"""Clients and servers for tests of DNS, HTTP/2, the overlay and the ingress."""
