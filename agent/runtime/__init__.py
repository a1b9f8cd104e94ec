"""Implementations of `runtime_api` (containerd, process, WebAssembly), and the router that selects one for each
container.

May import: `images`, `network` and `runtime_api`.
"""
