"""The journal's contents, and its handling of corrupt, foreign and partial files."""

from __future__ import annotations

import asyncio
import threading
from pathlib import Path

import pytest

from cloudless.agent.core.model import ContainerFacts
from cloudless.agent.state import journal as j
from cloudless.core.model import Assignment
from cloudless.core.spec import Container, WorkloadSpec
from cloudless.errors import Corrupt

FACTS = (ContainerFacts("main", attempt=3, ended_attempt=2, failures=2, last_reason="OOMKilled", last_exit_code=137),)
WANTED = (Assignment("r1", "web", "default", 4, WorkloadSpec(replicas=2, containers=(Container("main", "image"),))),)


async def test_assignments_and_facts_round_trip(tmp_path: Path) -> None:
    journal = j.Journal(tmp_path / "j", fabric="f")
    assert journal.load() == j.JournalContents()
    await journal.save_assignments(7, WANTED)
    journal.remember("r1", FACTS)
    journal.learn_coordinators(("a:1", "b:1"))
    await journal.close()
    again = j.Journal(tmp_path / "j", fabric="f").load()
    assert again == j.JournalContents(7, WANTED, {"r1": FACTS}, ("a:1", "b:1"))
    assert (tmp_path / "j").stat().st_mode & 0o777 == 0o700


async def test_empty_set_differs_from_a_missing_one(tmp_path: Path) -> None:
    journal = j.Journal(tmp_path, fabric="f")
    journal.load()
    await journal.save_assignments(7, ())
    assert j.Journal(tmp_path, fabric="f").load().assignments == ()


@pytest.mark.parametrize(
    "damage",
    [
        lambda data: b"",
        lambda data: data[:-1],
        lambda data: data[: len(data) // 2],
        lambda data: data + b"x",
        lambda data: data[:-3] + bytes([data[-3] ^ 1]) + data[-2:],
        lambda data: data.replace(b"cloudless-journal 1", b"cloudless-journal 2"),
        lambda data: b"\x00" * len(data),
        lambda data: data.replace(b" f\n", b" g\n"),
    ],
)
@pytest.mark.parametrize("name", [j.ASSIGNMENTS, j.FACTS])
async def test_a_broken_file_is_set_aside_and_the_other_kept(tmp_path: Path, damage, name: str) -> None:
    journal = j.Journal(tmp_path, fabric="f")
    journal.load()
    await journal.save_assignments(7, WANTED)
    journal.remember("r1", FACTS)
    await journal.close()
    path = tmp_path / name
    path.write_bytes(damage(path.read_bytes()))
    found = j.Journal(tmp_path, fabric="f").load()
    assert (found.assignments is None) == (name == j.ASSIGNMENTS)
    assert (found.facts == {}) == (name == j.FACTS)
    assert (tmp_path / f"{name}.broken-1").exists()
    assert not path.exists()


async def test_only_the_last_broken_files_are_kept(tmp_path: Path) -> None:
    for number in range(6):
        (tmp_path / j.FACTS).write_bytes(b"%d" % number)
        j.Journal(tmp_path).load()
    kept = {p.name: p.read_bytes() for p in tmp_path.iterdir()}
    assert kept == {"facts.broken-1": b"5", "facts.broken-2": b"4", "facts.broken-3": b"3"}


async def test_a_journal_of_another_fabric_does_not_count(tmp_path: Path) -> None:
    journal = j.Journal(tmp_path, fabric="one")
    journal.load()
    await journal.save_assignments(7, WANTED)
    assert j.Journal(tmp_path, fabric="two").load().assignments is None


async def test_partial_temporary_file_is_removed_on_load(tmp_path: Path) -> None:
    journal = j.Journal(tmp_path, fabric="f")
    journal.load()
    await journal.save_assignments(7, WANTED)
    (tmp_path / ".assignments.abc123").write_bytes(b"half")
    assert j.Journal(tmp_path, fabric="f").load().revision == 7
    assert not (tmp_path / ".assignments.abc123").exists()


async def test_failed_write_keeps_the_old_set(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    journal = j.Journal(tmp_path, fabric="f")
    journal.load()
    await journal.save_assignments(7, WANTED)

    def full(path: Path, data: bytes) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(j, "write_private", full)
    with pytest.raises(OSError, match="space"):
        await journal.save_assignments(8, ())
    monkeypatch.undo()
    assert j.Journal(tmp_path, fabric="f").load().revision == 7


class SlowCard:
    """The first write stalls until `go`."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.begun, self.go, self.ended = threading.Event(), threading.Event(), threading.Event()
        self._write = j.write_private
        monkeypatch.setattr(j, "write_private", self)

    def __call__(self, path: Path, data: bytes) -> None:
        if self.begun.is_set():
            self._write(path, data)
            return
        self.begun.set()
        assert self.go.wait(60)
        self._write(path, data)
        self.ended.set()


async def test_cancelled_write_finishes_before_a_newer_one(tmp_path: Path, monkeypatch) -> None:
    """A broken link cancels the write of its assignment set."""
    journal, card = j.Journal(tmp_path, fabric="f"), SlowCard(monkeypatch)
    journal.load()
    older = asyncio.create_task(journal.save_assignments(10, WANTED))
    assert await asyncio.to_thread(card.begun.wait, 30)
    older.cancel()
    await asyncio.wait([older], timeout=60)
    assert older.cancelled(), "a cancelled caller does not wait for the disk"
    newer = asyncio.create_task(journal.save_assignments(12, ()))
    await asyncio.wait([newer], timeout=0.2)
    card.go.set()
    await newer
    assert await asyncio.to_thread(card.ended.wait, 30)
    assert j.Journal(tmp_path, fabric="f").load().revision == 12


async def test_facts_queued_behind_another_write_are_saved_at_shutdown(tmp_path: Path, monkeypatch) -> None:
    journal, card = j.Journal(tmp_path, fabric="f"), SlowCard(monkeypatch)
    journal.load()
    saving = asyncio.create_task(journal.save_assignments(7, WANTED))
    assert await asyncio.to_thread(card.begun.wait, 30)
    journal.remember("r1", FACTS)
    flushing = asyncio.create_task(journal.flush())
    await asyncio.sleep(0)
    flushing.cancel()
    await asyncio.wait([flushing])
    card.go.set()
    await journal.close()
    await saving
    assert j.Journal(tmp_path, fabric="f").load().facts == {"r1": FACTS}


async def test_facts_being_written_at_shutdown_are_not_lost(tmp_path: Path, monkeypatch) -> None:
    journal, card = j.Journal(tmp_path, fabric="f"), SlowCard(monkeypatch)
    journal.load()
    journal.remember("r1", FACTS)
    flushing = asyncio.create_task(journal.flush())
    assert await asyncio.to_thread(card.begun.wait, 30)
    journal.remember("r2", FACTS)  # newer than what is being written
    flushing.cancel()
    await asyncio.wait([flushing])
    card.go.set()
    await journal.close()
    assert j.Journal(tmp_path, fabric="f").load().facts == {"r1": FACTS, "r2": FACTS}


async def test_unknown_fields_in_newer_facts_are_ignored(tmp_path: Path) -> None:
    payload = j.encode_facts({"r1": FACTS}, ()).replace(b'"attempt": 3', b'"attempt": 3, "colour": "red"')
    assert j.decode_facts(payload)[0] == {"r1": FACTS}


@pytest.mark.parametrize(
    "payload",
    [b"[]", b"{}", b'{"coordinators": [], "replicas": {"r": [{"name": 3}]}}', b'{"coordinators": [], "replicas": []}'],
)
def test_malformed_facts_are_corrupt(payload: bytes) -> None:
    with pytest.raises(Corrupt):
        j.decode_facts(payload)
