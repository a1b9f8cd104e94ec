"""Gives a coordinator a past: usage that follows a daily wave, for tests and screenshots that cannot wait for it."""

from __future__ import annotations

import math
import random
import sqlite3
import time
from collections.abc import Iterator, Sequence
from contextlib import closing
from pathlib import Path

from cloudless.coordinator.usage import history, tiers
from cloudless.coordinator.usage.model import APP, NODE, REPLICA, WORKLOAD, Series, Values

MIB = 2**20


def replica(namespace: str, app: str, workload: str, replica_id: str, node_id: str) -> Series:
    return Series(REPLICA, namespace, replica_id, app, workload, node_id)


def seed(data_dir: Path, replicas: Sequence[Series], *, minutes: int = 360) -> None:
    """Writes the history of a coordinator that is not running. Its data directory must be initialised."""
    with closing(sqlite3.connect(data_dir / history.FILE)) as db, db:
        db.executescript(tiers.SCHEMA)
        fill(db, replicas, minutes=minutes)


def fill(db: sqlite3.Connection, replicas: Sequence[Series], *, minutes: int = 360) -> None:
    """Adds the last minutes of these replicas, and of their workloads, apps and nodes. For a running coordinator,
    pass it to `usage_history.run`."""
    end = int(time.time() // 60)
    for minute in range(end - minutes, end):
        tiers.add(db, minute, measured(replicas, minute))
    tiers.roll_up(db, range(end - minutes, end))


def measured(replicas: Sequence[Series], minute: int) -> Iterator[tuple[Series, Values]]:
    chance = random.Random(minute)
    for node_id in dict.fromkeys(each.node_id for each in replicas):
        yield Series(NODE, "", node_id), Values(chance.randint(20_000, 60_000), 600 * MIB, 9000 * MIB, 900, 700)
    for at, each in enumerate(replicas):
        wave = 1.2 + math.sin(minute / 229) / 2 + math.sin(minute / 11 + at) / 4
        load = wave * chance.uniform(0.8, 1.2)
        requests = round(load * 9000)
        values = Values(
            round(load * 40_000), round((80 + 40 * wave) * MIB), 200 * MIB, requests, 9 * requests, requests, 0
        )
        yield each, values
        yield Series(WORKLOAD, each.namespace, each.workload, each.app), values
        yield Series(NODE, "", each.node_id), values
        if each.app:
            yield Series(APP, each.namespace, each.app), values
