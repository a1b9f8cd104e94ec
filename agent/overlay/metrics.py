"""Defines the metrics of the overlay network."""

from prometheus_client import Counter, Gauge, Histogram

from cloudless.core.overlay.paths import Kind, Nat
from cloudless.observe.counters import from_zero

PATHS = Gauge(
    "cloudless_network_paths",
    "Overlay peers with a session, by path type: direct, through a NAT by hole punching (punched), or through a relay.",
    ["kind"],
)
for _kind in Kind:
    PATHS.labels(_kind.value)
UNREACHED = Gauge("cloudless_network_unreached", "Nodes that were unreachable at the last attempt.")
HANDSHAKES = Counter(
    "cloudless_network_handshakes_total",
    "Overlay session attempts: established (by path type), without a path (failed), or rejected (refused).",
    ["result"],
)
from_zero(HANDSHAKES, *(kind.value for kind in Kind), "failed", "refused")
NAT = Gauge("cloudless_network_nat", "1 for the type of NAT that this node is behind.", ["kind"])
RTT = Histogram(
    "cloudless_network_rtt_seconds",
    "Round-trip times to peers with a session, sampled every 10 s.",
    ["kind"],
    buckets=(0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5),
)
from_zero(RTT, *(kind.value for kind in Kind))
PACKETS_SENT = Counter("cloudless_network_packets_sent_total", "Replica packets sent to other nodes.")
PACKETS_LOST = Counter("cloudless_network_packets_lost_total", "Packets to other nodes that were lost.")
BYTES = Counter("cloudless_network_bytes_total", "Bytes of replica traffic to and from other nodes.", ["direction"])
# Looked up once, as these counters are updated for every batch.
SENT, RECEIVED = BYTES.labels("sent"), BYTES.labels("received")
RELAYED = Counter("cloudless_network_relayed_bytes_total", "Bytes that this node relayed between other nodes.")
DROPPED = Counter(
    "cloudless_network_packets_dropped_total",
    "Dropped packets, by reason: spoofed source address (source), unknown destination (destination), full queue "
    "(queue), malformed, or new sessions over the limit (arriving).",
    ["cause"],
)
from_zero(DROPPED, "source", "destination", "queue", "malformed", "arriving")


def note_nat(present: Nat) -> None:
    """Sets the NAT gauge to 1 for this kind, and to 0 for all others."""
    for kind in Nat:
        NAT.labels(kind.value).set(kind is present)
