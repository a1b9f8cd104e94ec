"""Defines the pure domain model shared by coordinator, agent and CLI: no clock, no randomness, no I/O.

Start with `spec` (desired state), then `model` (nodes, replicas, tokens and events). `rules` has validation and
defaults, `syntax` the parsers of small formats such as quantities and selectors, and `translated` the rules for
workloads converted from Compose and Kubernetes. `access`, `overlay` and `storage` have the shared records and logic of
those subsystems.

May import: `errors` and `findings`.
"""
