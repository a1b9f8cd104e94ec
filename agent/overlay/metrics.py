"""Metrics of the overlay network."""

from __future__ import annotations

from prometheus_client import Counter, Gauge, Histogram

from cloudless.core.overlay.paths import Kind, Nat
from cloudless.observe.counters import from_zero

PATHS = Gauge(
    "cloudless_network_paths",
    "Nodes that there is a session with in the overlay network, by how they are reached: directly, at the address of a "
    "NAT that they have opened (punched), or through a relay.",
    ["kind"],
)
for _kind in Kind:
    PATHS.labels(_kind.value)
UNREACHED = Gauge("cloudless_network_unreached", "Nodes that could not be reached when they were last tried.")
HANDSHAKES = Counter(
    "cloudless_network_handshakes_total",
    "Sessions that began, by kind of path; nodes that no way led to (failed); and who was not let in (refused).",
    ["result"],
)
from_zero(HANDSHAKES, *(kind.value for kind in Kind), "failed", "refused")
NAT = Gauge("cloudless_network_nat", "1 for the kind of NAT that this node is behind.", ["kind"])
RTT = Histogram(
    "cloudless_network_rtt_seconds",
    "Round trips to the nodes that there is a session with, looked at every ten seconds.",
    ["kind"],
    buckets=(0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5),
)
PACKETS_SENT = Counter("cloudless_network_packets_sent_total", "Packets of replicas that were sent to other nodes.")
PACKETS_LOST = Counter("cloudless_network_packets_lost_total", "Packets to other nodes that did not arrive.")
BYTES = Counter("cloudless_network_bytes_total", "Bytes of replicas' packets to and from other nodes.", ["direction"])
# looked up once, for these are moved with every batch
SENT, RECEIVED = BYTES.labels("sent"), BYTES.labels("received")
RELAYED = Counter("cloudless_network_relayed_bytes_total", "Bytes that this node has relayed between others.")
DROPPED = Counter(
    "cloudless_network_packets_dropped_total",
    "Packets that were not carried: from an address that is not the sender's (source), for nobody (destination), that "
    "found a full queue (queue), malformed ones, and new sessions beyond the limit (arriving).",
    ["cause"],
)
from_zero(DROPPED, "source", "destination", "queue", "malformed", "arriving")


def note_nat(present: Nat) -> None:
    for kind in Nat:
        NAT.labels(kind.value).set(kind is present)
