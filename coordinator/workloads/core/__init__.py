"""Decides on workloads: `scheduler` places replicas, `reconcile` plans changes, `views` derives the status.

It is pure, and every layer of the coordinator may import it. It may import `coordinator.core` and the other subsystems'
`core` packages.
"""
