"""Who can get in, and where. Pure.

`audience` says whom one route, port or bucket admits, and `proxies` applies a proxy's settings to a route. The
planner, the statuses and `cloudlessctl exposure` all use them, and the proxy is tested against them.
"""
