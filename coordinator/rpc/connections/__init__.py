"""Parses the addresses of listeners and clients, and bounds what a connection or a slow request can cost."""
