"""The job of a `compose run`, as the coordinator treats it."""

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.workloads.core.assignments import assignments_for
from cloudless.core.containers import attached_runs
from cloudless.core.replacing import replace
from cloudless.core.rules import defaults
from cloudless.core.rules.validation import validate_spec
from cloudless.core.spec import Metadata
from cloudless.ctl.commands.compose import one_off
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, service

NOTHING = one_off.Overrides(entrypoint=None, program=(), env={}, user="", working_dir="")


def test_it_runs_while_its_lease_is_extended_and_then_leaves_nothing():
    fabric = Fabric()
    fabric.join("a")
    metadata = one_off.metadata_of(Metadata("w" * 63, NAMESPACE), app="shop", suffix="abc123")
    waiting = attached_runs.attached(one_off.spec_of(service(), NOTHING, keep=False))
    seen = set()
    for elapsed_ms in range(0, 5 * one_off.LEASE_MS, 30_000):
        _, spec = defaults.apply(metadata, one_off.with_lease(waiting, elapsed_ms))
        assert not validate_spec(spec)
        assert fabric.apply(c.PutWorkload(metadata, spec)).result.accepted
        fabric.settle()
        fabric.advance(30_000)
        seen |= {each.id for each in fabric.ready(metadata.name)}
        assert len(fabric.ready(metadata.name)) == len(seen) == 1
    for _ in range(5):
        fabric.advance(30_000)
    assert (dict(fabric.state.workloads), dict(fabric.state.replicas)) == ({}, {})


def test_the_stored_job_has_the_command_and_only_its_node_gets_one_that_waits():
    fabric = Fabric()
    fabric.join("a")
    metadata = one_off.metadata_of(Metadata("db", NAMESPACE), app="shop", suffix="abc123")
    asked = one_off.spec_of(service(), replace(NOTHING, program=("postgres",)), keep=False)
    _, spec = defaults.apply(metadata, attached_runs.attached(asked))
    assert fabric.apply(c.PutWorkload(metadata, spec)).result.accepted
    fabric.settle()
    stored = fabric.state.workloads[NAMESPACE, metadata.name].spec.containers[0]
    (assigned,) = assignments_for(fabric.state, "a")[0].spec.containers
    assert ((*stored.command, *stored.args), (*assigned.command, *assigned.args)) == (
        ("postgres",),
        ("/bin/sh", "-c", "read never"),
    )
