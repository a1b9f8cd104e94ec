"""Carries Raft's messages between coordinators over mutual TLS. `transport` implements `link.Transport`."""
