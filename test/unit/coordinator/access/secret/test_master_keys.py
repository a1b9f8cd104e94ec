"""Rotation in steps, against the state machine alone."""

from __future__ import annotations

import hashlib
from typing import Any

import pytest

from cloudless.coordinator.access.secrets import master_keys as m
from cloudless.coordinator.access.secrets import proposals, resealing
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.access.secrets.state import DeleteSecret
from cloudless.coordinator.core import schemas
from cloudless.coordinator.core.commands import AnnounceCoordinator
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import log_entry, machine, snapshot
from cloudless.core.access.master_key import CoordinatorReport, ExternalKey
from cloudless.core.secret import OPAQUE, SecretRecord, kept_versions
from cloudless.core.spec import Metadata
from cloudless.errors import Corrupt

ENVELOPE = Envelope(lambda purpose: hashlib.sha256(purpose.encode()).digest())
KEY = ExternalKey("file", b"salt", b"check")


class Log:
    def __init__(self) -> None:
        self.state, self.index = State.empty("fabric.example"), 0

    def propose(self, command: Any) -> Any:
        self.index += 1
        entry = log_entry.encode(log_entry.Entry(schemas.SCHEMA, f"r{self.index}", self.index, "user/a", command))
        applied = machine.apply(self.state, entry, index=self.index, term=1, strict=True)
        self.state = applied.state
        self.state.validate()
        return applied.result

    def put(self, name: str, value: bytes, envelope: Envelope = ENVELOPE) -> None:
        command = proposals.put_secret(self.state, envelope, Metadata(name, "team"), OPAQUE, {"k": value})
        assert self.propose(command).accepted

    def values(self) -> list[bytes]:
        records = self.state.table(SecretRecord).values()
        return sorted(ENVELOPE.open(each)["k"] for record in records for each in kept_versions(record))


def test_writes_between_the_entries_of_a_rotation_lose_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(resealing, "ENTRY_VERSIONS_MAX", 3)
    log = Log()
    for name, value in (("a", b"a1"), ("a", b"a2"), ("b", b"b1"), ("c", b"c1")):
        log.put(name, value)
    log.propose(m.BeginRotation())
    batches = list(resealing.batches(log.state, ENVELOPE))
    assert [len(batch.versions) for batch in batches] == [3, 1]
    log.put("a", b"a3")
    log.propose(DeleteSecret("team", "b"))
    log.put("b", b"another b1")
    assert log.propose(m.FinishRotation(1)).reason == "DecidedBefore"
    for batch in batches:
        log.propose(batch)
        assert log.values() == [b"a1", b"a2", b"a3", b"another b1", b"c1"]
        assert snapshot.decode(snapshot.encode(log.state, index=1, term=1))[0] == log.state
    assert log.propose(m.FinishRotation(1)).accepted


def test_a_migration_needs_every_coordinator_and_bounds_its_entries() -> None:
    log = Log()
    for name in ("c1", "c2"):
        assert log.propose(AnnounceCoordinator(name, "1", schemas.SCHEMA)).accepted
        log.put(name, bytes(300_000))
    log.propose(m.OfferExternalKey(KEY))
    log.propose(m.ReportMasterKey(CoordinatorReport("c1"), KEY.check))
    log.propose(m.ReportMasterKey(CoordinatorReport("c2"), b"of an earlier offer"))
    assert "c2: no answer" in log.propose(m.BeginRotation(KEY.check)).message
    log.propose(m.ReportMasterKey(CoordinatorReport("c2"), KEY.check))
    assert log.propose(m.BeginRotation(KEY.check)).accepted
    batches = list(resealing.batches(log.state, ENVELOPE))
    assert [[len(each.data) > 300_000 for each in batch.versions] for batch in batches] == [[True], [True]]


def test_an_unreadable_version_is_named_and_delays_no_other() -> None:
    log = Log()
    log.put("good", b"1")
    log.put("bad", b"2", Envelope(lambda purpose: bytes(32)))
    log.propose(m.BeginRotation())
    batches = resealing.batches(log.state, ENVELOPE)
    log.propose(next(batches))
    with pytest.raises(Corrupt, match="version 1 of secret team/bad"):
        next(batches)
    assert log.propose(m.FinishRotation(1)).reason == "DecidedBefore"
    log.propose(DeleteSecret("team", "bad"))
    assert log.propose(m.FinishRotation(1)).accepted
