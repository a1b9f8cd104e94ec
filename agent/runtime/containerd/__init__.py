"""The containerd runtime: runs a replica's containers as containerd tasks, over its gRPC socket.

Start with `runtime`, which implements the Runtime protocol; `planner` prepares each container for it. `tarindex`,
`archive`, `content` and `images` import images. `spec`, `security` and `users` are pure and describe a container.
`tasks`, `execs`, `events` and `stats` call the daemon through `client`. `labels` holds the state that survives the
agent. `api` is generated.

May import: `images`, `network`, `paths`, the modules of `runtime` but the router, and `runtime_api`.
"""

from cloudless.agent.runtime.containerd.runtime import ContainerdRuntime

__all__ = ["ContainerdRuntime"]
