"""Implements the process runtime, which runs sandboxed host processes on nodes without containerd.

A container is a host process with no image, network namespace or root file system of its own. It is confined by
Landlock (files), seccomp (system calls), a dedicated user, rlimits and a cgroup, where the device supports them.
`runtime.ProcessRuntime.describe` reports the available features, and why the others are missing.

Start with `runtime`. `confine` decides the restrictions and `launch` applies them. One `shim` per container outlives
the agent and records the exit status in the directories that `state` describes. `watches` waits for those exits.

May import: the modules of `runtime` but the router, and `runtime_api`.
"""
