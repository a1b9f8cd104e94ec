"""Determines who can reach the fabric's routes, ports and buckets. Pure.

`audience` says whom one route, port or bucket admits, and `proxies` applies a proxy's settings to a route. The
planner, the statuses and `cloudlessctl exposure` all use them, and the proxy is tested against them.
"""
