"""Implements the object store on a node. It runs in a process of its own, so that hashing and syncing never delay a
heartbeat.

In the agent, `launcher` starts that process as a `child`, opens its `listeners` and `firewall`, and sends it `orders`.
An idle process stops: `on_demand` then runs the `standby` in the agent until there is work again.
In the process, `node` assembles a `session` with the `coordinators`, its `view` of the other nodes, the `holder`, the
`s3` gateway and the `repair` worker; `tls_listener` accepts the connections of holder and gateway.
The parts use each other through `interfaces`; `chunks` is their data path. `snapshots` copies buckets off-site.
"""
