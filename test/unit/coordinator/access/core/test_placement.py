"""Policies in the write path and in placement, on the pure core: decisions, their record in the entry, and their
enforcement."""

import dataclasses

import pytest

from cloudless.api.v1 import log_pb2
from cloudless.coordinator.access.core.policy.admission import Denied, admitted
from cloudless.coordinator.access.core.policy.evaluation import PolicySet
from cloudless.coordinator.access.core.policy.placement import policies_of
from cloudless.coordinator.access.policies.state import DeletePolicy, PutPolicy
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core import schemas
from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import log_entry, machine, snapshot
from cloudless.coordinator.workloads.core.reconcile import dirty_keys, reconcile
from cloudless.coordinator.workloads.core.scheduler import Weights
from cloudless.core.model import NodeState, RolloutAction
from cloudless.core.policy import ImageCondition, Policy, PolicyEffect, PolicyMatch, PolicyRule, PolicySpec
from cloudless.core.spec import Metadata
from cloudless.testing.fakes.fabric_model import Fabric, service

DENY_ALL = PolicySpec(rules=(PolicyRule("all", PolicyEffect.DENY, images=ImageCondition(("*",))),))
FEW = PolicySpec(rules=(PolicyRule("few", PolicyEffect.DENY, cel="spec.replicas > 3"),))
FOR_BOB = PolicySpec(
    match=PolicyMatch(actors=("user/bob",)), rules=(PolicyRule("all", PolicyEffect.DENY, images=ImageCondition()),)
)
ACTOR = PolicySpec(rules=(PolicyRule("bob", PolicyEffect.DENY, cel="actor.name == 'user/bob'"),))


def applied(state, command, *, index=1000):
    data = log_entry.encode(log_entry.Entry(schemas.SCHEMA, "", 5, "user/alice", command))
    return machine.apply(state, data, index=index, term=1, strict=True)


def with_policy(state, spec, name="p", index=1000):
    done = applied(state, PutPolicy(Metadata(name), spec), index=index)
    assert done.result.accepted
    return done.state


def ask(state, command, actor="user/alice"):
    return admitted(state, command, actor=actor, role=lambda: "operator", now_ms=lambda: 5)


def fabric():
    made = Fabric()
    made.put("web", service(replicas=2))
    return made.state


METADATA = Metadata("new", "default")


def test_entry_is_unchanged_without_policies():
    put = c.PutWorkload(METADATA, service())
    assert ask(fabric(), put) is put


def test_admitted_command_records_the_revisions_it_was_checked_against():
    state = with_policy(fabric(), FEW)
    put = ask(state, c.PutWorkload(METADATA, service(replicas=3)))
    assert put.admission.policies_revision == 1000
    assert applied(state, put, index=1001).result.accepted
    scale = ask(state, c.ScaleWorkload("default", "web", 3))
    assert scale.admission.workload_revision == state.workloads["default", "web"].revision
    with pytest.raises(Denied) as refusal:
        ask(state, c.ScaleWorkload("default", "web", 4))
    assert refusal.value.findings[0].rule == "few"
    assert ask(state, c.ScaleWorkload("default", "web", 1)).admission is None, "scaling down is always allowed"


@pytest.mark.parametrize("between", ["another policy", "a changed policy", "a deleted policy", "the workload"])
def test_admission_is_stale_after_a_policy_or_workload_change(between):
    state = with_policy(fabric(), FEW)
    decided = ask(state, c.ScaleWorkload("default", "web", 3))
    assert applied(state, decided, index=1002).result.accepted
    change = {
        "another policy": PutPolicy(Metadata("q"), DENY_ALL),
        "a changed policy": PutPolicy(Metadata("p"), DENY_ALL),
        "a deleted policy": DeletePolicy("", "p"),
        "the workload": ask(state, c.PutWorkload(Metadata("web", "default", {"a": "b"}), service(replicas=2))),
    }[between]
    later = applied(state, change, index=1001)
    assert later.result.accepted
    refused = applied(later.state, decided, index=1002).result
    assert (refused.accepted, refused.reason) == (False, "DecidedBefore")


def test_undo_is_admitted_against_its_target_generation():
    state = with_policy(fabric(), FEW)
    record = state.workloads["default", "web"]
    changed = dataclasses.replace(record.spec.containers[0], image="other:2")
    put = ask(state, c.PutWorkload(record.metadata, dataclasses.replace(record.spec, containers=(changed,))))
    state = applied(state, put, index=1001).state
    undo = ask(state, c.ControlRollout("default", "web", RolloutAction.UNDO, 1))
    assert (undo.to_generation, undo.admission.workload_revision) == (1, 1001)
    assert applied(state, undo, index=1002).result.accepted
    state = with_policy(state, DENY_ALL, "q", index=1003)
    with pytest.raises(Denied):
        ask(state, c.ControlRollout("default", "web", RolloutAction.UNDO, 1))
    pause = c.ControlRollout("default", "web", RolloutAction.PAUSE)
    assert ask(state, pause) is pause


@pytest.mark.parametrize("generation", [0, 7])
def test_undo_to_an_unknown_revision_is_refused(generation):
    state = with_policy(fabric(), FEW)
    undo = ask(state, c.ControlRollout("default", "web", RolloutAction.UNDO, generation))
    assert applied(state, undo, index=1002).result.reason == "RevisionUnknown"


def test_denied_workload_keeps_its_replicas_but_gets_no_replacements():
    made = Fabric()
    for name in ("n1", "n2", "n3"):
        made.join(name)
    made.put("web", service(replicas=2))
    made.settle()
    places = made.places("web")
    assert len(places) == 2
    made.apply(PutPolicy(Metadata("p"), DENY_ALL))
    made.settle()
    assert made.places("web") == places
    made.apply(c.ReportNode(places[0], NodeState.LOST))
    made.settle()
    assert made.places("web") == places[1:]
    (pending,) = [r for r in made.replicas("web") if not r.node_id]
    assert pending.placement.summary.startswith("denied by policy p, rule all: spec.containers[0].image: image ")
    made.apply(DeletePolicy("", "p"))
    made.settle()
    assert len(made.places("web")) == 2, "a policy change alone triggers a new check"


def test_a_plan_made_before_a_policy_places_nothing_after_it():
    made = Fabric()
    made.join("n1")
    made.put("web", service(replicas=1))
    plan = reconcile(made.state, "default", "web", now_ms=5, weights=Weights(), usage={}, id_seed=1).commands[0]
    assert plan.replicas[0].placement.node_id == "n1"
    late = with_policy(made.state, DENY_ALL, index=len(made.log) + 1)
    assert applied(late, plan, index=len(made.log) + 2).state.replicas_of("default", "web") == []
    assert applied(made.state, plan, index=len(made.log) + 2).state.replicas_of("default", "web")


@pytest.mark.parametrize("spec", [FOR_BOB, ACTOR])
def test_actor_rules_apply_only_to_writes(spec):
    policies = PolicySet([Policy(Metadata("p"), spec)])
    assert not policies.evaluate(METADATA, service(), actor="user/bob").allowed
    assert policies.evaluate(METADATA, service(), actor="user/alice").allowed
    assert policies.evaluate(METADATA, service(), actor=None).allowed


def test_policy_change_marks_workloads_in_its_scope_dirty():
    state = fabric()
    assert dirty_keys((Change("policy", "p"),), state) == {("default", "web")}
    assert dirty_keys((Change("policy", "p", "default"),), state) == {("default", "web")}
    assert dirty_keys((Change("policy", "p", "other"),), state) == set()


def test_snapshot_keeps_policies_and_the_epoch_of_a_deletion():
    state = with_policy(fabric(), FEW)
    again = snapshot.decode(snapshot.encode(state, index=1000, term=1))[0]
    assert again == state
    assert policies_of(again).evaluate(METADATA, service(replicas=9), actor=None) == policies_of(state).evaluate(
        METADATA, service(replicas=9), actor=None
    )
    gone = applied(state, DeletePolicy("", "p"), index=1001).state
    assert snapshot.decode(snapshot.encode(gone, index=1001, term=1))[0].epoch(Policy) == 1001
    assert not policies_of(gone).evaluate(METADATA, service(replicas=9), actor=None).denials


def test_older_software_refuses_a_snapshot_with_policies():
    old = log_pb2.StateSnapshot.FromString(snapshot.encode(fabric(), index=1, term=1))
    new = log_pb2.StateSnapshot.FromString(snapshot.encode(with_policy(fabric(), FEW), index=1, term=1))
    assert (old.schema < 4, new.schema) == (True, 4)


def test_policies_per_namespace_are_limited():
    state = State.empty("t")
    for number in range(50):
        done = applied(state, PutPolicy(Metadata(f"p{number}", "shop"), DENY_ALL), index=number + 1)
        state = done.state
    assert done.result.accepted
    refused = applied(state, PutPolicy(Metadata("more", "shop"), DENY_ALL), index=60).result
    assert (refused.reason, refused.code) == ("TooManyPolicies", "resource_exhausted")
    assert applied(state, PutPolicy(Metadata("more"), DENY_ALL), index=60).result.accepted
    assert applied(state, PutPolicy(Metadata("p1", "shop"), FEW), index=60).result.accepted
