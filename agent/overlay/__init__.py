"""Runs the overlay network on one node, so that replicas on different nodes reach each other by address.

The kernel passes packets for other nodes to a TUN device (`device`). `mesh` carries them in QUIC sessions
(`peer_state`, `quic`) over one UDP socket (`wire`). `membership` holds the member list from the coordinators, and
`service` assembles the parts. The pure logic is in `cloudless.core.overlay`.

May import: `device`, `network` and `state`.
"""
