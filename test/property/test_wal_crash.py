"""The log against a model, with power cuts and kills inside any operation."""

import contextlib
import dataclasses
import errno
import itertools
import random
from collections.abc import Callable
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from cloudless.aio.clock import SystemClock
from cloudless.config import StoreConfig
from cloudless.coordinator.engine.interface import EngineDependencies
from cloudless.coordinator.engine.storage import Storage
from cloudless.coordinator.wal import log as wal_log
from cloudless.coordinator.wal.log import Log
from cloudless.coordinator.wal.record import HardState, LogEntry
from cloudless.coordinator.wal.snapshots import StoredSnapshot
from cloudless.errors import DiskFull
from cloudless.testing.fakes.disk import PowerCut, SimDisk
from cloudless.testing.soak import repetitions

DIR = Path("/wal")


class AnyOrder(SimDisk):
    """A disk on which any subset of the creates, renames and removals since the last directory sync may survive."""

    def power_cut(self) -> None:
        self._name_changes = [change for change in self._name_changes if self.random.random() < 0.5]
        super().power_cut()


steps = st.lists(
    st.one_of(
        st.tuples(st.just("append"), st.integers(1, 6), st.integers(0, 700)),
        st.tuples(st.just("truncate"), st.integers(0, 8), st.just(0)),
        st.tuples(st.just("vote"), st.integers(0, 3), st.just(0)),
        st.tuples(st.just("compact"), st.integers(0, 30), st.just(0)),
        st.tuples(st.just("reset"), st.integers(1, 9), st.just(0)),
        st.tuples(st.just("full"), st.integers(1, 6), st.integers(0, 700)),
        st.tuples(st.just("restart"), st.just(0), st.just(0)),
        st.tuples(st.just("power_cut"), st.just(0), st.just(0)),
    ),
    max_size=25,
)


@dataclasses.dataclass(frozen=True)
class Model:
    """The entries that the log must contain. Those up to `covered` may be missing, because a snapshot has them."""

    entries: dict[int, LogEntry] = dataclasses.field(default_factory=dict)
    last: int = 0
    last_term: int = 0
    hard_state: HardState = HardState()
    covered: int = 0

    def matches(self, log: Log) -> bool:
        if (log.last_index, log.last_term, log.hard_state) != (self.last, self.last_term, self.hard_state):
            return False
        if log.first_index > self.covered + 1:
            return False
        found = log.entries(log.first_index, log.last_index + 1)
        return found == [self.entries[i] for i in range(log.first_index, self.last + 1)]


def open_log(disk: SimDisk) -> Log:
    salts = itertools.count(7)
    return Log.open(disk, DIR, segment_bytes=1500, salt=lambda: next(salts), seconds=disk.seconds)


def the_one_that_matches(log: Log, models: list[Model]) -> Model:
    for model in models:
        if model.matches(log):
            return model
    found = log.entries(log.first_index, log.last_index + 1)
    raise AssertionError(f"the log has {found} {log.hard_state}; allowed was any of {models}")


def prepare(log: Log, disk: SimDisk, model: Model, step, term: int) -> tuple[Callable[[], None], list[Model]]:
    """Returns the operation, and the models that a crash during it may leave. The last model is the result without a
    crash."""
    kind, number, size = step
    if kind in ("append", "full"):
        group = [LogEntry(model.last + 1 + i, term, bytes([i]) * size) for i in range(number)]
        possible = [model]
        for entry in group:
            entries = possible[-1].entries | {entry.index: entry}
            possible.append(dataclasses.replace(possible[-1], entries=entries, last=entry.index, last_term=entry.term))
        if kind == "append":
            return lambda: log.append(group), possible

        def on_a_full_disk() -> None:
            disk.capacity_bytes = disk.used_bytes() + min(size, 39)
            try:
                with pytest.raises(DiskFull):
                    log.append(group)
            finally:
                disk.capacity_bytes = None

        return on_a_full_disk, [*possible[1:], model]
    if kind == "truncate":
        at = max(log.first_index, model.last + 1 - number)
        kept = {i: e for i, e in model.entries.items() if i < at}
        after = dataclasses.replace(model, entries=kept, last=at - 1, last_term=log.term_at(at - 1))

        def truncate() -> None:
            log.truncate_from(at)
            log.sync()

        return truncate, [model, after]
    if kind == "vote":
        after = dataclasses.replace(model, hard_state=HardState(term, f"c{number}"))
        return lambda: log.append((), hard_state=after.hard_state), [model, after]
    if kind == "compact":
        after = dataclasses.replace(model, covered=max(model.covered, model.last - number))
        return lambda: log.compact(after.covered) and None, [after]
    assert kind == "reset"
    last = model.last + number
    after = dataclasses.replace(model, entries={}, last=last, last_term=term, covered=last)
    return lambda: log.reset(last, term), [model, after]


@pytest.mark.slow
@given(
    steps=steps,
    seed=st.integers(0, 2**32),
    cuts=st.lists(st.integers(1, 40), max_size=6),
    make_disk=st.sampled_from([SimDisk, AnyOrder]),
    room_bytes=st.sampled_from([wal_log.ROOM_BYTES, 400]),
)
@settings(max_examples=1000, deadline=None)
def test_acknowledged_entries_survive_any_crash(steps, seed, cuts, make_disk, room_bytes):
    with pytest.MonkeyPatch.context() as patched:
        patched.setattr(wal_log, "ROOM_BYTES", room_bytes)
        check_history(steps, seed, cuts, make_disk)


def check_history(steps, seed, cuts, make_disk) -> None:
    disk = make_disk(seed)
    log = open_log(disk)
    model = Model()
    cuts = list(cuts)

    def arm() -> None:
        disk.cut_power_at = disk.operations + cuts.pop() if cuts else None

    arm()
    for term, step in enumerate(steps, start=1):
        possible = [model]
        try:
            if step[0] in ("restart", "power_cut"):
                getattr(disk, step[0])()
                log = open_log(disk)
            else:
                operation, possible = prepare(log, disk, model, step, term)
                operation()
            model = the_one_that_matches(log, [possible[-1]])
        except PowerCut:
            while True:
                disk.power_cut()
                arm()  # the recovery itself may be cut too
                try:
                    log = open_log(disk)
                except PowerCut:
                    continue
                break
            model = the_one_that_matches(log, possible)
    disk.power_cut()
    the_one_that_matches(open_log(disk), [model])


@pytest.mark.parametrize("room_bytes", [wal_log.ROOM_BYTES, 400])
@pytest.mark.parametrize("make_disk", [SimDisk, AnyOrder])
def test_power_cut_at_every_single_operation(make_disk, room_bytes, monkeypatch):
    """Cuts the power at each operation of one fixed history with segment rolls, votes, truncation and compaction.

    A small `room_bytes` makes each file grow several times.
    """
    monkeypatch.setattr(wal_log, "ROOM_BYTES", room_bytes)
    history = [
        *[("append", n, 300) for n in (1, 3, 2)],
        ("vote", 2, 0),
        ("truncate", 2, 0),
        *[("append", n, 400) for n in (4, 1, 5)],
        ("compact", 4, 0),
        ("full", 3, 0),
        ("reset", 5, 0),
        ("append", 2, 100),
    ]
    for seed in range(repetitions(5)):
        for at in itertools.count(1):
            disk = make_disk(seed * 1000 + at)
            disk.cut_power_at = at
            model = Model()
            possible = [model]
            try:
                log = open_log(disk)
                for term, step in enumerate(history, start=1):
                    operation, possible = prepare(log, disk, model, step, term)
                    operation()
                    model = the_one_that_matches(log, [possible[-1]])
            except PowerCut:
                disk.power_cut()
                the_one_that_matches(open_log(disk), possible)
            else:
                break
        assert at > 40


def test_a_reset_may_lose_its_files_in_any_order():
    """A file system that reorders removals must not leave a log that looks corrupt."""
    for seed in range(repetitions(20)):
        for at in range(1, 30):
            disk = AnyOrder(seed * 100 + at)
            log = open_log(disk)
            for index in range(1, 13):
                log.append([LogEntry(index, 1, bytes(1000))], hard_state=HardState(1, f"c{index}"))
            disk.cut_power_at = disk.operations + at
            with contextlib.suppress(PowerCut):
                log.reset(1000, 4)
                log = open_log(disk)  # opening the log may also remove the old files
                log.append([LogEntry(1001, 4, b"")])
            disk.power_cut()
            log = open_log(disk)
            assert (log.last_index, log.last_term) in ((12, 1), (1000, 4), (1001, 4))
            assert log.hard_state == HardState(1, "c12")


class Counting:
    """A `StateHost` whose state is the number of applied entries. Each entry contains its index."""

    def __init__(self) -> None:
        self.applied_index = self.applied_term = 0

    def apply(self, entry: LogEntry) -> None:
        assert (entry.index, entry.data) == (self.applied_index + 1, b"%d" % entry.index * 20)
        self.applied_index, self.applied_term = entry.index, entry.term

    def load(self, body: bytes) -> tuple[int, int]:
        self.applied_index, self.applied_term = (int(word) for word in body.split())
        return self.applied_index, self.applied_term


def recovered(disk: SimDisk) -> tuple[Storage, Counting]:
    parts = EngineDependencies(
        directory=Path("/data"),
        member="c1",
        config=StoreConfig(segment_bytes=300),
        filesystem=disk,
        run_blocking=disk.run_blocking,
        clock=SystemClock(),
        seconds=disk.seconds,
        random_bits=disk.random.getrandbits,
        on_failure=lambda _: None,
    )
    host = Counting()
    storage = Storage.open(parts, host, installs=True)
    storage.replay(host, to_index=storage.wal.last_index)
    return storage, host


def a_turn(storage: Storage, host: Counting, rng: random.Random, acknowledged: list[int]) -> None:
    """Appends some entries, and often saves a snapshot, either of its own state or from beyond its log."""
    for _ in range(rng.randrange(12)):
        index = storage.wal.last_index + 1
        storage.wal.append([LogEntry(index, 1, b"%d" % index * 20)], hard_state=HardState(1, f"c{index}"))
        acknowledged.append(index)
    storage.replay(host, to_index=storage.wal.last_index)
    index = max(1, host.applied_index + rng.choice((0, 0, 0, 5)))
    saved = StoredSnapshot(index, 1, b"%d 1" % index)
    if index == host.applied_index:
        storage.save_snapshot(saved)
    else:
        storage.snapshots.save(saved)
        acknowledged.append(index)
        storage.follow(index, 1)
        host.load(saved.body)


@pytest.mark.slow
@pytest.mark.parametrize("make_disk", [SimDisk, AnyOrder])
def test_files_that_cannot_be_removed_never_stop_a_start(make_disk, monkeypatch):
    """Log and snapshots together, on a disk that refuses to remove one file in three, and with power cuts."""
    for seed in range(repetitions(80)):
        rng, disk = random.Random(seed), make_disk(seed)
        unlink = disk.unlink

        def unwilling(path: Path, rng: random.Random = rng, unlink: Callable[[Path], None] = unlink) -> None:
            if rng.random() < 0.3:
                raise OSError(errno.ENOSPC, "No space left on device")
            unlink(path)

        monkeypatch.setattr(disk, "unlink", unwilling)
        acknowledged = [0]
        for _ in range(8):
            with contextlib.suppress(PowerCut):
                storage, host = recovered(disk)
                assert host.applied_index >= acknowledged[-1], seed
                disk.cut_power_at = disk.operations + rng.randrange(1, 150)
                for _ in range(6):
                    a_turn(storage, host, rng, acknowledged)
            disk.power_cut()
        storage, host = recovered(disk)
        assert host.applied_index >= acknowledged[-1], seed
        assert storage.wal.hard_state.vote in ("", *(f"c{index}" for index in range(host.applied_index + 2)))
