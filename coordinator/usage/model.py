"""Defines series, their values, and the resolutions at which they are kept. Times are minutes since the epoch."""

from typing import Final, NamedTuple

MINUTE_MS: Final = 60_000
NODE, APP, WORKLOAD, REPLICA = "node", "app", "workload", "replica"


class Tier(NamedTuple):
    step_minutes: int
    steps: int  # how many are kept


# Finest first: 6 hours, 2 days and 30 days. Each has a few spare steps, for a period that begins inside a step.
TIERS: Final = (Tier(1, 370), Tier(5, 590), Tier(60, 730))
RETENTION_MS: Final = 30 * 24 * 60 * MINUTE_MS


class Series(NamedTuple):
    """Describes a series, which `kind`, `namespace` and `name` identify. The rest is as of its last sample."""

    kind: str
    namespace: str
    name: str
    app: str = ""
    workload: str = ""
    node_id: str = ""


class Values(NamedTuple):
    """Holds a sample's values; None is not measured. They are integers, because SQLite stores small ones in few
    bytes."""

    cpu_micros: int | None = None
    memory_bytes: int | None = None
    disk_bytes: int | None = None
    received_bytes_per_s: int | None = None
    sent_bytes_per_s: int | None = None
    requests_per_h: int = 0
    errors_per_h: int = 0
