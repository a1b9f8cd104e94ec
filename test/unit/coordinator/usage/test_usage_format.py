"""The file of the usage history: what 39f6cd2f wrote opens, and a newer format is left alone."""

from __future__ import annotations

import lzma
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from cloudless.coordinator.usage import history, tiers
from cloudless.coordinator.usage.model import NODE, REPLICA, Series, Values
from cloudless.errors import FailedPrecondition

GOLDEN = Path(__file__).parents[3] / "golden" / "usage-history-1.db.xz"
START = 28_000_800
N1, WEB = Series(NODE, "", "n1"), Series(REPLICA, "shop", "web-1", "shop", "web", "n1")


@pytest.fixture
def stored(tmp_path: Path) -> history.UsageHistory:
    (tmp_path / history.FILE).write_bytes(lzma.decompress(GOLDEN.read_bytes()))
    return history.UsageHistory(tmp_path, bytes_max=2**26)


async def test_the_first_format_opens_whole_and_gets_its_version(stored: history.UsageHistory) -> None:
    for at in range(10):
        assert dict(await stored.run(lambda db, at=at: tiers.rows_at(db, 1, START + at))) == {
            N1: (1, 1, 1000 + at, 2**30, 1000 + at, 2**30, 2**40, 7, 8, 0, 0),
            WEB: (1, 1, at, None, at, None, None, None, None, 60, 1),
        }
    assert await stored.run(lambda db: tiers.times(db, 5)) == [START, START + 5]
    assert dict(await stored.run(lambda db: tiers.rows_at(db, 60, START)))[N1][:3] == (10, 10, 1009)
    assert await stored.run(lambda db: db.execute("SELECT * FROM copied").fetchall()) == [("c2", START)]
    await stored.run(lambda db: tiers.add(db, START + 10, [(N1, Values(cpu_micros=1))]))
    await stored.close()
    with closing(sqlite3.connect(stored.path)) as db:
        assert db.execute("PRAGMA user_version").fetchone() == (history.FORMAT,)
        assert len(tiers.times(db, 1)) == 11


async def test_a_newer_format_is_refused_and_stays_as_it_is(stored: history.UsageHistory) -> None:
    with closing(sqlite3.connect(stored.path)) as db:
        db.execute(f"PRAGMA user_version = {history.FORMAT + 1}")
    before = stored.path.read_bytes()
    for _ in range(2):
        with pytest.raises(FailedPrecondition, match="has format 2; this version reads up to format 1"):
            await stored.run(lambda db: tiers.trim(db, bytes_max=0))
    await stored.close()
    assert {each.name: each.read_bytes() for each in stored.path.parent.iterdir()} == {history.FILE: before}
