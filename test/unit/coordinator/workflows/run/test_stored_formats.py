"""The graph, the run and the rows of the golden log mean today what they meant when they were stored."""

import json

import pytest

from cloudless.coordinator.core.disk_table import PutRow
from cloudless.coordinator.fsm import machine, snapshot
from cloudless.testing.golden import logs as golden_log
from cloudless.testing.golden.workflow_runs import GRAPH, PARTS
from cloudless.workflow.engine.advance import advance
from cloudless.workflow.engine.model import events, graph
from cloudless.workflow.engine.model import run as runs

LOG = golden_log.LOGS["workflow_runs"]()


def test_a_stored_run_goes_on_to_its_end():
    stored, run = graph.decode(GRAPH), runs.decode(PARTS)
    assert run.outbox == {5: runs.PublishMessage("m", "k", "null", 0)}
    assert advance(stored, run, events.Tick(), 1999).run.tokens[4].status is runs.Status.BACKOFF
    run = advance(stored, run, events.Tick(), 2000).run
    assert (run.step_key(run.tokens[4]), run.tokens[4].deadline_ms) == ("u/a/3", 62_000)
    run = advance(stored, run, events.Complete(4, 2, "9"), 3000).run
    assert (run.header.phase, runs.output_of(run)) == ("Succeeded", "[7,[8,9]]")


def test_a_run_of_a_newer_format_is_refused_before_any_part_is_read():
    assert runs.decode(PARTS).header.format == runs.FORMAT
    with pytest.raises(ValueError, match="format 1, which needs a newer version"):
        runs.decode({"run": '{"format":1,"origin":7}', "t1": "another encoding"})


def test_the_rows_keep_their_columns():
    states, rows = list(golden_log.replay(LOG)), {}
    for index in (2, 5):
        applied = machine.apply(states[index - 2], LOG[index - 1], index=index, term=1)
        puts = (each for each in applied.rows if isinstance(each, PutRow))
        rows |= {each.table.name: dict(zip(each.table.columns, each.row, strict=True)) for each in puts}
    assert rows["workflow_history"].items() >= {
        "run": 1, "sequence": 1, "time_ms": 6, "type": "attempt.failed", "node": "a", "token": 4, "parent": 2,
        "item": 1, "attempt": 1, "since_ms": 5, "actor": "user/bob", "detail": '{"holder":"größer"}',
    }.items()  # fmt: skip
    assert tuple(rows["workflow_runs"].values())[:17] == (
        1, "shop", "orders", 1, 1, "Failed", "manual", "user/alice", "key", 0, 4, 5, 5, 9, 99, "Boom", 1,
    )  # fmt: skip
    assert json.loads(rows["workflow_run_states"]["parts"])["run"] == PARTS["run"]


def test_runs_and_their_versions_survive_a_snapshot():
    for index, state in enumerate(golden_log.replay(LOG), 1):
        restored = snapshot.decode(snapshot.encode(state, index=index, term=1))[0]
        restored.validate()
        assert snapshot.state_hash(restored) == snapshot.state_hash(state)
