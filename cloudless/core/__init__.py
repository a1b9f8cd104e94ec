"""The pure domain model shared by coordinator, agent and CLI: no clock, no randomness, no I/O.

Start with `spec` (desired state), then `model` (nodes, replicas, tokens and events), `validation`,
`selectors` and `quantity`.

May import: `errors` and `findings`.
"""
