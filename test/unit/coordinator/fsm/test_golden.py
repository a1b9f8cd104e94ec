"""Committed log entries must keep their encoding and their effect in every later version."""

import contextlib
import dataclasses
import json
from collections.abc import Mapping
from enum import Enum
from pathlib import Path

import msgspec
import pytest

from cloudless.api.v1 import convert, log_pb2, workflow_pb2
from cloudless.coordinator.core.commands import NoOp
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import log_entry, machine, snapshot
from cloudless.coordinator.fsm.registry import COMMANDS, TABLES
from cloudless.coordinator.fsm.snapshot import state_hash
from cloudless.core.since import LAST_BY_FUNCTION, declared_fields
from cloudless.testing.golden import logs as golden_log
from cloudless.testing.golden import schema_17, stored_fields, workflow_formats
from cloudless.workflow.engine.model import run as runs

GOLDEN = Path(__file__).parents[3] / "golden" / "core"
LOGS = {
    name: [bytes.fromhex(line) for line in (GOLDEN / f"{name}.hex").read_text().splitlines()]
    for name in golden_log.LOGS
}
every_log = pytest.mark.parametrize("name", golden_log.LOGS)


@every_log
def test_the_golden_log_replays_to_the_same_hashes(name):
    hashes = (GOLDEN / f"{name}.hashes").read_text().splitlines()
    assert [state_hash(state) for state in golden_log.replay(LOGS[name])] == hashes


@every_log
def test_entries_are_still_written_with_the_same_bytes(name):
    assert golden_log.without_schema(golden_log.LOGS[name]()) == golden_log.without_schema(LOGS[name])


def test_every_command_is_in_a_golden_log():
    seen = set()
    for data in (data for log in LOGS.values() for data in log):
        try:
            seen.add(type(log_entry.decode(data).command))
        except ValueError:
            continue
    assert seen == set(COMMANDS)


@every_log
def test_no_entry_of_the_golden_log_hides_a_bug(name):
    state = State.empty(golden_log.TRUST_DOMAIN)
    for index, data in enumerate(LOGS[name], 1):
        state = machine.apply(state, data, index=index, term=1, strict=True).state
        state.validate()


def test_software_of_schema_1_still_reads_its_log():
    before = State.empty(golden_log.TRUST_DOMAIN)
    for index, data in enumerate(LOGS["log"], 1):
        before = machine.apply(before, data, index=index, term=1, known=1).state
    assert state_hash(before) == (GOLDEN / "log.hashes").read_text().splitlines()[-1]


def _fields_set(value):
    """The names, as in the inventory, of the enum members in `value` and of its fields that are not at the default."""
    if isinstance(value, Enum):
        yield f"{type(value).__name__}.{value.name}"
    elif isinstance(value, tuple | list | Mapping):
        for each in value.values() if isinstance(value, Mapping) else value:
            yield from _fields_set(each)
    elif isinstance(value, msgspec.Struct) and not dataclasses.is_dataclass(value):  # `quick_frozen` makes both
        for name in json.loads(msgspec.json.encode(value)).keys() & set(value.__struct_fields__):
            yield f"{type(value).__name__}.{name}"
            yield from _fields_set(getattr(value, name))
    elif dataclasses.is_dataclass(value):
        for field in declared_fields(type(value)):
            if (part := getattr(value, field.name)) != field.default:
                yield f"{type(value).__name__}.{field.name}"
                yield from _fields_set(part)


def test_every_declared_field_is_set_in_a_golden_log():
    """An entry sets the field, or `apply` sets it in a record. Entries carry workflows and runs as bytes or text,
    which are in `workflow_formats`."""
    declared = {name for name, field in stored_fields.inventory().items() if field.schema > LAST_BY_FUNCTION}
    records = [msgspec.json.decode(text, type=cls) for cls, text in workflow_formats.TEXTS]
    found = {f"json:{name}" for name in _fields_set(records)}
    found |= {f"workflow:{name}" for name in _fields_set(workflow_formats.SPECS)}
    found |= {"workflow:WorkloadSpec.share_process_namespace", "workflow:Rollout.on_delete"}  # a job step refuses them
    found.add("workflow:VolumeTemplate.protection")  # a job has no ordinals
    found |= {f"workflow:BatchWorker.{name}" for name in ("workflow", "version", "each")}  # only the engine sets them
    found |= {"Upgrade.metadata", "FabricProtection.metadata"}  # the only record has a fixed name
    found.add("VolumeTransfer.unfenced")  # needs the indexes of a restored log
    found.add("json:Header.format")  # only format 0 exists, which is the default
    found |= {name for name in declared if name.startswith("IngressStatus.")}  # never stored
    found |= {name for name in declared if name.startswith("StandbyStatus.") and "message" not in name}  # never stored
    found |= {
        "SnapshotSchedule.volumes",
        *(f"VolumeSnapshotStatus.{name}" for name in ("location_warning", "unread", "held_by")),
        "VolumeStatus.keepers",
        *(f"VolumeStatus.{name}" for name in ("schedule", "snapshots", "check", "snapshot_obstacle", "snapshot_days")),
    }
    for log in LOGS.values():
        for data, state in zip(log, golden_log.replay(log), strict=True):
            found.update(_fields_set([list(state.table(table.record).values()) for table in TABLES]))
            found.update(_fields_set([*state.workloads.values(), *state.nodes.values(), *state.users.values()]))
            found.update(_fields_set(list(state.replicas.values())))
            with contextlib.suppress(ValueError):
                found.update(_fields_set(log_entry.decode(data)))
    assert declared <= found, f"set each in a log of test/support/golden: {sorted(declared - found)}"


def test_workflow_specs_graphs_and_runs_keep_their_formats():
    for cls, text in workflow_formats.TEXTS:
        assert json.loads(msgspec.json.encode(msgspec.json.decode(text, type=cls))) == json.loads(text)
    lines = (GOLDEN.parent / "workflow-specs.hex").read_text().splitlines()
    for spec, line in zip(workflow_formats.SPECS, lines, strict=True):
        assert convert.decode(bytes.fromhex(line), type(spec), workflow_pb2.WorkflowSpec) == spec


def test_a_stored_run_of_schema_17_keeps_its_fields():
    header = runs.decode(schema_17.RUN_PARTS).header
    assert (header.origin.utc_offset_ms, header.undelivered) == (7_200_000, (runs.Failure("Refused", node="a"),))


def _snapshot_schema(data):
    return log_pb2.StateSnapshot.FromString(data).schema


@pytest.mark.parametrize(("schema", "log"), [(11, "schema_17"), (12, "schema_18"), (13, "schema_19")])
def test_a_golden_snapshot_holds_the_state_of_its_log(schema, log):
    data = bytes.fromhex((GOLDEN.parent / "state" / f"snapshot-{schema}.hex").read_text())
    state, index, term = snapshot.decode(data)
    state.validate()
    assert _snapshot_schema(data) == schema
    assert state_hash(state) == (GOLDEN / f"{log}.hashes").read_text().splitlines()[index - 1]
    assert snapshot.encode(state, index=index, term=term) == data


# The entries of the log `schema_17` that leave something of that schema in the state.
NEW_IN_STATE = {
    "node ports": 5, "role": 6, "requested volumes": 9, "found copy": 14, "repository": 16, "rotation": 19, "quota": 22,
    "ingress hosts": 23,
}  # fmt: skip


@pytest.mark.parametrize("kept", [None, *NEW_IN_STATE])
def test_a_snapshot_has_schema_11_only_if_the_state_needs_it(kept):
    log, nothing = LOGS["schema_17"][:23], log_entry.encode(log_entry.Entry(1, "", 0, "", NoOp()))
    for name, index in NEW_IN_STATE.items():
        if name != kept:
            log[index - 1] = nothing
    *_, state = golden_log.replay(log)
    assert _snapshot_schema(snapshot.encode(state, index=23, term=1)) == (11 if kept else 10)
