"""Who can get in, and where. Pure.

`audience` says whom one route, port or bucket admits, and `ways` lists those of a resource. The planner, the statuses
and `cloudlessctl exposure` all use them, and the proxy is tested against them.
"""
