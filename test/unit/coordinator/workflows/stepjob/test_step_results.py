"""What a node's report means for an attempt, and when the reconciler gives up the replica of a step."""

from __future__ import annotations

import json

import pytest

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.storage.buckets import grants
from cloudless.coordinator.workflows.jobs.jobs import job_name
from cloudless.coordinator.workflows.jobs.reports import logs_entry
from cloudless.coordinator.workflows.jobs.results import StepResult, event_of
from cloudless.coordinator.workflows.jobs.state import StepLog
from cloudless.core.model import ContainerStatus, Feature, NodeState, Replica, ReplicaPhase, ReplicaStatus, Taint
from cloudless.core.quick import replace
from cloudless.core.spec import StepAttempt, TaintEffect
from cloudless.core.storage.storage_node import STORAGE_FEATURE
from cloudless.core.syntax.labels import is_dns_label
from cloudless.errors import InvalidArgument, NotFound
from cloudless.testing.fakes.fabric_model import device
from cloudless.testing.fakes.job_fabric import JobFabric, job
from cloudless.workflow import step_jobs
from cloudless.workflow.engine.model import events

STEP = StepAttempt(run=5, token=2, attempt=3, bucket="lake", prefix="w/5/a/1/")
SUCCEEDED = ReplicaStatus(ReplicaPhase.SUCCEEDED, "Completed")
RAISED = json.dumps({"error": {"code": "NoStock"}})
HOUR = 3_600_000


def failed(reason, exit_code=1):
    main = ContainerStatus("main", "exited", reason, exit_code)
    return ReplicaStatus(ReplicaPhase.FAILED, reason, containers=(main,))


@pytest.mark.parametrize(
    ("status", "output", "expected"),
    [
        (SUCCEEDED, "", "null"),
        (SUCCEEDED, '{"b": 1, "a": 2}', '{"a":2,"b":1}'),
        (SUCCEEDED, RAISED, '{"error":{"code":"NoStock"}}'),
        (SUCCEEDED, "{", "InvalidOutput"),
        (SUCCEEDED, "NaN", "InvalidOutput"),
        pytest.param(SUCCEEDED, json.dumps("x" * 2**18), "OutputTooLarge incident", id="large"),
        (failed("Error"), "{", "JobFailed"),
        (failed("Error"), '{"error": {"code": 7}}', "JobFailed"),
        (failed("Error"), RAISED, "NoStock business"),
        (failed("OOMKilled", 137), RAISED, "OOMKilled"),
        (failed("OOMKilled"), '{"error": {"code": "OOMKilled"}}', "OOMKilled business"),
        (failed("Evicted", 0), "1", "lost"),
        (failed("DeviceRebooted", 255), "1", "lost"),
        (failed("LeaseExpired", 143), "", "lost"),
    ],
)
def test_report_maps_to_an_attempt_event(status, output, expected):
    event = event_of(Replica("r", "job", node_id="n1"), STEP, StepResult("r", status, output))
    assert (event.token, event.attempt) == (2, 3)
    if isinstance(event, events.Fail):
        assert event.failure.code + " business" * event.failure.business + " incident" * event.incident == expected
    else:
        assert (event.output if isinstance(event, events.Complete) else "lost") == expected


def test_a_replica_that_runs_has_no_result():
    with pytest.raises(InvalidArgument):
        event_of(Replica(), STEP, StepResult("r", ReplicaStatus(ReplicaPhase.RUNNING), "1"))


@pytest.mark.parametrize("node", ["a", "Outer.in_ner", "x" * 200, "_"])
def test_every_step_gives_a_valid_name(node):
    name = job_name("w" * 63, node, run=2**63 - 1, token=10**6, attempt=100)
    assert is_dns_label(name + "-abcde")
    assert name.endswith(f"-{2**63 - 1}-1000000-100")


@pytest.fixture
def fabric():
    made, info = JobFabric(), device()
    made.lasts_ms = lambda replica: HOUR
    made.join("old", info=replace(info, features=(*info.features, Feature(STORAGE_FEATURE, True)), spec_schema=15))
    made.put("work", replace(step_jobs.job_of(job()), step=STEP))
    made.settle()
    assert made.places("work") == [], "an older agent would give it no input and report no result"
    for name in "ab":
        made.join(name, info=replace(made.state.nodes["old"].device, spec_schema=SCHEMA))
    made.settle()
    return made


@pytest.mark.parametrize("ended", [False, True])
def test_an_unreachable_node_is_given_its_grace_and_then_nothing_replaces_the_replica(fabric, ended):
    fabric.advance(2 * HOUR * ended)  # the result of one that has ended is still on its node
    (replica,) = fabric.replicas("work")
    fabric.apply(c.ReportNode(replica.node_id, NodeState.UNREACHABLE))
    fabric.advance(29_000)
    assert fabric.story() == [(1, "Running")]
    fabric.advance(HOUR)
    assert [run.reason for run in fabric.runs()] == ["Replaceable"]
    assert [(each.id, each.stopping) for each in fabric.replicas("work")] == [(replica.id, False)]
    fabric.apply(c.ReportNode(replica.node_id, NodeState.LOST))
    fabric.advance(8 * 24 * HOUR)
    assert fabric.story() == [(1, "NodeLost")]


def test_an_eviction_ends_the_job_and_a_drain_waits_for_its_result(fabric):
    (replica,) = fabric.replicas("work")
    fabric.apply(c.UpdateNode(replica.node_id, draining=True))
    fabric.advance(HOUR // 2)
    assert fabric.story() == [(1, "Running")]
    fabric.apply(c.UpdateNode(replica.node_id, set_taints=(Taint("gone", "", TaintEffect.NO_EXECUTE),)))
    fabric.settle()
    assert (fabric.story(), fabric.replicas("work")) == ([(1, "Evicted")], [])


def test_only_the_replicas_node_may_store_its_logs_and_files(fabric):
    fabric.advance(2 * HOUR)
    (replica,) = fabric.replicas("work")
    name = fabric.state.spec_of(replica).containers[0].name
    assert grants.grant_of(fabric.state, replica.node_id, f"CLS-{replica.id}", now_ms=0).bucket == "lake"
    entry = logs_entry(fabric.state, replica.node_id, replica.id, [StepLog(name, b"x", 0, "https://elsewhere")])
    assert (entry.run, entry.logs[0].url) == (5, f"s3://lake/w/5/a/1/logs/3/{name}.log")
    with pytest.raises(NotFound):
        grants.grant_of(fabric.state, "old", f"CLS-{replica.id}", now_ms=0)
    for logs in ([], [StepLog("other")], [StepLog(name, bytes(step_jobs.LOG_TAIL_BYTES + 1))]):
        with pytest.raises(InvalidArgument):
            logs_entry(fabric.state, replica.node_id, replica.id, logs)
