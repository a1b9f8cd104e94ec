"""Defines the Raft replication metrics. Those that all engines share are in `engine.single`."""

from prometheus_client import Counter, Gauge

ELECTIONS = Counter("cloudless_raft_elections_total", "Elections in which this member was a candidate.")
PEER_LAG = Gauge(
    "cloudless_raft_peer_lag_entries", "On the leader: entries that a member has not acknowledged yet.", ["member"]
)
SNAPSHOT_SENT_BYTES = Counter("cloudless_raft_snapshot_sent_bytes_total", "Bytes of snapshots sent to other members.")
SNAPSHOTS_INSTALLED = Counter("cloudless_raft_snapshots_installed_total", "Snapshots received and installed.")
FORWARDED = Counter("cloudless_raft_forwarded_total", "Proposals that this member forwarded to the leader.")
