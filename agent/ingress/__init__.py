"""Runs HAProxy on an ingress node. The agent imports this package only there, and no request passes through it.

    node        follows the route table and the catalogue, and reports
    tables      keeps the route table across restarts
    routes      checks a table, so that one bad entry affects only itself; `passwords` checks its users
    endpoints   the replicas and weights of a route
    proxy       brings HAProxy to a set of routes and endpoints
    config      writes HAProxy's files: `frontends`, `backends`, and the Lua in `scripts`
    servers     the commands that change endpoints without a reload
    processes   starts, adopts and stops HAProxy, and talks to it
    listeners   its addresses
    metrics, access_log, log_reader

See docs/adr/0050-ingress-proxy.md.
"""
