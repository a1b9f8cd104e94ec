"""Which nodes a change affects."""

import dataclasses

import pytest

from cloudless.coordinator.access.core.policy.signing import refusals
from cloudless.coordinator.access.policies.state import PutPolicy
from cloudless.coordinator.core.commands import ReportedReplica
from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.workloads.core.assignments import assignments_for, nodes_to_notify
from cloudless.core.model import ContainerStatus, ReplicaPhase, ReplicaStatus, SignatureDemand
from cloudless.core.policy import (
    PolicyEffect,
    PolicyMatch,
    PolicyRule,
    PolicySpec,
    PrivilegedCondition,
    SignatureCondition,
)
from cloudless.core.spec import Metadata
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, service
from cloudless.testing.images.signing import ImageSigner

KEY, OTHER_KEY = ImageSigner().public_pem, ImageSigner().public_pem


@pytest.fixture
def state():
    fabric = Fabric()
    for name in ("n1", "n2"):
        fabric.join(name)
    fabric.put("web", service(replicas=2))
    fabric.settle()
    return fabric.state


def changed(state, **changes):
    """The state with one replica altered, the change, and the replica as it was."""
    before = next(replica for _, replica in sorted(state.replicas.items()))
    after = dataclasses.replace(before, **changes)
    return state.with_replica(after), (Change("replica", before.id, NAMESPACE, workload="web"),), before


def test_a_report_notifies_no_node(state):
    status = next(iter(state.replicas.values())).status
    after, changes, _ = changed(state, status=dataclasses.replace(status, phase=ReplicaPhase.FAILED), revision=99)
    assert nodes_to_notify(state, after, changes) == ()


@pytest.mark.parametrize("what", [{"stopping": True}, {"stop_reason": "x"}, {"generation": 2}])
def test_assignment_change_notifies_its_node(state, what):
    after, changes, before = changed(state, **what)
    assert nodes_to_notify(state, after, changes) == (before.node_id,)


def test_added_or_removed_replica_notifies_its_node(state):
    gone = next(replica for _, replica in sorted(state.replicas.items()))
    after = state.without_replica(gone.id)
    change = (Change("replica", gone.id, NAMESPACE, deleted=True, workload="web"),)
    assert nodes_to_notify(state, after, change) == (gone.node_id,)
    assert nodes_to_notify(after, state, change) == (gone.node_id,)


def test_pending_replica_notifies_no_node(state):
    fabric = Fabric()
    fabric.put("web", service(replicas=1))
    before = fabric.state
    fabric.settle()
    changes = tuple(Change("replica", r, NAMESPACE, workload="web") for r in fabric.state.replicas)
    assert changes
    assert nodes_to_notify(before, fabric.state, changes) == ()


def test_a_workload_change_notifies_the_nodes_of_its_replicas(state):
    nodes = tuple(sorted({replica.node_id for replica in state.replicas.values()}))
    record, changes = state.workloads[NAMESPACE, "web"], (Change("workload", "web", NAMESPACE),)
    labelled = dataclasses.replace(record, metadata=dataclasses.replace(record.metadata, labels={"tier": "front"}))
    assert nodes_to_notify(state, state.with_workload(labelled), changes) == nodes
    assert nodes_to_notify(state, state, changes) == ()
    assert nodes_to_notify(state, state, (Change("node", "n1"), Change("user", "web"))) == ()


def signing(name, *keys, effect=PolicyEffect.DENY, references=(), match=None, namespace=""):
    rule = PolicyRule("ours", effect, signatures=SignatureCondition(references, keys))
    return PutPolicy(Metadata(name, namespace), PolicySpec(match=match or PolicyMatch(), rules=(rule,)))


def test_signature_policy_notifies_nodes_that_run_matching_images():
    fabric = Fabric()
    fabric.join("n1")
    fabric.put("web", service(replicas=1))
    fabric.settle()
    [before] = assignments_for(fabric.state, "n1")
    assert before.signatures == ()
    image = before.spec.containers[0].image

    def put(command):
        state = fabric.state
        changes = fabric.apply(command).changes
        [assignment] = assignments_for(fabric.state, "n1")
        return nodes_to_notify(state, fabric.state, changes), assignment.signatures

    deny = PolicySpec(rules=(PolicyRule("r", PolicyEffect.DENY, privileged=PrivilegedCondition()),))
    assert put(PutPolicy(Metadata("other"), deny)) == ((), ())
    demand = SignatureDemand(image, (KEY,), "policy signed, rule ours")
    assert put(signing("signed", KEY)) == (("n1",), (demand,))
    elsewhere = PolicyMatch(namespaces=("prod",))
    assert put(signing("signed", KEY, match=elsewhere)) == (("n1",), ())
    assert put(signing("signed", KEY, references=("ghcr.io/*",))) == (("n1",), ())
    # any one allowed key suffices; each namespace has its own requirement
    put(signing("signed", KEY, effect=PolicyEffect.ALLOW))
    put(signing("more", OTHER_KEY, effect=PolicyEffect.ALLOW))
    _, found = put(signing("own", KEY, namespace=NAMESPACE))
    assert [(each.keys, each.policy) for each in found] == [
        ((OTHER_KEY, KEY), "policy more, rule ours"),
        ((KEY,), f"policy {NAMESPACE}/own, rule ours"),
    ]


def test_refused_image_is_reported_once_per_generation(state):
    said = ContainerStatus("main", "waiting", "SignatureMissing", message="web:1 is not signed")
    reports = [ReportedReplica(name, ReplicaStatus(containers=(said,))) for name in (*state.replicas, "unknown")]
    names, events = zip(*refusals(state, "n1", reports), strict=True)
    assert len(names) == 2
    assert len(set(names)) == 1
    assert (events[0].type, events[0].resource) == ("security.policy_violation", f"workload/{NAMESPACE}/web")
    assert "web:1 is not signed" in events[0].description
    well = ReportedReplica(next(iter(state.replicas)), ReplicaStatus(containers=(ContainerStatus("main", "running"),)))
    assert list(refusals(state, "n1", [well])) == []
