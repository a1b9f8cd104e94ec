"""Holds development tools: a fabric on one machine, a private containerd, local images and documentation generators.

The demo, the tests and the benchmarks share them. The coordinator, the agent and the CLI do not import them.

May import: the shared modules of `cloudless` and, for the API reference, `cloudless.coordinator`.
"""
