"""Puts logins in front of routes, and publishes the console.

The proxy asks a checker about the headers of each protected request (`script`, `rules`). For forward authentication the
checker is a service or a public server (`checks`, `addresses`). For the fabric's login it is this agent
(`login`), which asks a coordinator (`sessions`). `sockets` opens the agent's sockets once a route needs them.
"""
