"""Manages the domains of apps, and lists all routes, ports and buckets that are open to clients."""
