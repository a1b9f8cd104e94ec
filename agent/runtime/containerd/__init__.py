"""Implements the containerd runtime: runs a replica's containers as containerd tasks, over its gRPC socket.

Start with `runtime`, which implements the Runtime protocol; `planner` prepares each container for it. `image_store`
imports, pulls and prunes images. `oci` builds a container's runtime spec, `sandbox` holds the shared resources of a
replica, and `volumes` backs their mounts. `tasks`, `execs`, `events` and `stats` call the daemon through `client`.
`labels` holds the state that survives the agent. `api` is generated.

May import: `core`, `images`, `network`, `paths`, `volumes`, the modules of `runtime` but the router, and `runtime_api`.
"""
