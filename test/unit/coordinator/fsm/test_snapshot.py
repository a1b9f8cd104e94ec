import dataclasses
import hashlib

import pytest

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core import schemas
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import log_entry, machine, snapshot
from cloudless.coordinator.fsm.snapshot_builder import StateBuilder
from cloudless.coordinator.workflows.core.records import RUNS, LiveRun
from cloudless.core.spec import Metadata
from cloudless.errors import Corrupt
from cloudless.testing.fakes.fabric_model import Fabric, service
from cloudless.testing.golden import logs as golden_log


def test_a_state_survives_its_snapshot_at_every_step_of_the_golden_log():
    for index, state in enumerate(golden_log.replay(golden_log.entries()), 1):
        data = snapshot.encode(state, index=index, term=3)
        assert snapshot.decode(data) == (state, index, 3)


def test_large_runs_are_encoded_one_at_a_time():
    builder, size = StateBuilder(), 2**20
    runs = [LiveRun("a", number, "w", 1, {"part": "x" * size}, size) for number in range(1, 9)]
    builder.add_table(RUNS, runs, epoch=8 * size)
    state, pauses = builder.finish("test.local"), []
    data = snapshot.encode(state, index=0, term=0, between=lambda: pauses.append("written"))
    assert len(pauses) >= len(runs)
    assert snapshot.decode(data)[0] == state
    assert snapshot.state_hash(state) == hashlib.sha256(data).hexdigest()


def test_a_large_state_is_written_and_read_in_small_pieces():
    """A serving thread can run between the pieces."""
    fabric = Fabric()
    for number in range(200):
        fabric.put(f"web-{number}", service())
    pauses = []
    data = snapshot.encode(fabric.state, index=1, term=1, between=lambda: pauses.append("written"))
    assert len(pauses) > 200 // 20
    pauses.clear()
    snapshot.decode(data, between=lambda: pauses.append("read"))
    assert len(pauses) > len(data) // (20 * 2**10)


def test_hash_does_not_depend_on_how_the_state_was_reached():
    one, other = Fabric(), Fabric()
    for fabric, names in ((one, "abcd"), (other, "dcba")):
        for name in names:
            fabric.state = fabric.state.with_workload(one.state.workloads.get(("x", name)) or _record(name))
    assert snapshot.state_hash(one.state) == snapshot.state_hash(other.state)
    other.put("more", service())
    assert snapshot.state_hash(one.state) != snapshot.state_hash(other.state)


def _record(name):
    fabric = Fabric()
    fabric.put(name, service())
    return fabric.state.workloads["default", name]


def test_the_hash_excludes_the_log_position():
    state = State.empty("t")
    assert snapshot.encode(state, index=1, term=1) != snapshot.encode(state, index=2, term=1)
    assert snapshot.state_hash(state) == snapshot.state_hash(
        snapshot.decode(snapshot.encode(state, index=9, term=9))[0]
    )


def test_events_and_results_are_evicted_at_the_same_entry_after_a_restart():
    state = State.empty("t")
    state = _limited(state)
    restarted = state
    for index in range(1, 30):
        command = c.PutWorkload(_metadata(index), service())
        data = log_entry.encode(log_entry.Entry(schemas.SCHEMA, f"r{index}", index, "a", command))
        state = machine.apply(state, data, index=index, term=1).state
        restarted = machine.apply(restarted, data, index=index, term=1).state
        restarted = _limited(snapshot.decode(snapshot.encode(restarted, index=index, term=1))[0])
        assert snapshot.state_hash(restarted) == snapshot.state_hash(state)
    assert len(state.events) == 5
    assert len(state.results) == 4


def _metadata(index):
    return Metadata(f"w{index}", "default")


def _limited(state):
    events = dataclasses.replace(state.events, limit=5)
    answers = dataclasses.replace(state.results.log, limit=4)
    return dataclasses.replace(state, events=events, results=dataclasses.replace(state.results, log=answers))


@pytest.mark.parametrize("data", [b"\xff", b"", b"\x08\x63"])
def test_invalid_snapshot_is_corrupt(data):
    with pytest.raises(Corrupt):
        snapshot.decode(data)
