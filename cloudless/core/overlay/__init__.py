"""Holds the pure logic of the overlay network: addressing, packet formats, routing and path selection.

`subnets` is the address plan, `packets` parses untrusted input, `routing` maps addresses to nodes, and `paths` selects
a peer's address and session. The sockets are in `cloudless.agent.overlay`.

May import: `core` and `findings`.
"""
