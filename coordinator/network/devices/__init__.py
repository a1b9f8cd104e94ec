"""Implements private access. `state` stores devices and gateways, `table` computes what a gateway serves, `feed` sends
that to the gateways, and `gateways` interprets their reports. On a node, see `agent.access`."""
