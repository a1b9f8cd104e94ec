"""Runs the fabric of `cloudlessctl dev up` and `make demo` on one machine, with a private containerd and local images.

The tests and the benchmarks use it too. The coordinator, the agent and the CLI do not import it.
"""
