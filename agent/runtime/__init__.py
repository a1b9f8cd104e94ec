"""Implements `runtime_api` (containerd, process, WebAssembly), and the router that selects one per container.

May import: `images`, `network`, `paths` and `runtime_api`.
"""
