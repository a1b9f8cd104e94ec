"""Implements the WebAssembly runtime, for nodes that cannot run containers.

`host.py` (wasmtime) runs each module in its own process, with the shim, cgroups, Landlock rules and seccomp filter of
the process runtime. A module therefore survives the agent and is adopted after a restart, and an engine vulnerability
does not expose the device. The module sees its arguments, its environment and `/data`, the replica's own directory. It
has no network.

May import: `images`, `runtime.containerd`, `runtime.ids`, `runtime.process` and `runtime_api`.
"""
