"""Placement by the agent's schema, the owner's host paths, node affinity and replica labels."""

from dataclasses import replace

import pytest

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.network.policies.state import PutNetworkPolicy
from cloudless.coordinator.workloads.core.records.resources import fragment_of, host_ports_of
from cloudless.coordinator.workloads.core.scheduler import Weights
from cloudless.coordinator.workloads.core.scheduler.explanations.suggestions import would_fit_if
from cloudless.core.model import Feature, OwnerTerms
from cloudless.core.rules.validation import validate_spec
from cloudless.core.spec import (
    Affinity,
    AntiAffinity,
    Container,
    ContainerPort,
    HostPathVolume,
    LabelRequirement,
    Metadata,
    NodeAffinity,
    Placement,
    ResourceAmounts,
    Resources,
    Volume,
)
from cloudless.resources.networkpolicy.model import FEATURE, NetworkPolicySpec
from cloudless.testing.fakes.fabric_model import MIB, NAMESPACE, Fabric, device, service


def placed(fabric, spec, name="web"):
    assert fabric.put(name, spec).result.accepted
    fabric.settle()
    return fabric.places(name)


def suggested(fabric, name="web"):
    record = fabric.state.workloads[NAMESPACE, name]
    return [fit.change for fit in would_fit_if(fabric.state, record, weights=Weights(), usage={}, now_ms=fabric.now_ms)]


def term(key, operator, *values, **more):
    return NodeAffinity((LabelRequirement(key, operator, values),), **more)


@pytest.fixture
def fabric():
    fabric = Fabric()
    for name, labels in (("a", {"cores": "2"}), ("b", {"cores": "8", "gpu": ""}), ("c", {})):
        fabric.join(name, info=replace(device(), labels=labels))
    return fabric


def test_new_fields_wait_for_an_agent_that_knows_them():
    fabric = Fabric()
    fabric.join("old", info=device(spec_schema=0))
    assert placed(fabric, service(), "plain") == ["old"]
    assert placed(fabric, replace(service(), hostname="h")) == []
    assert fabric.replicas("web")[0].placement.summary == "no node fits: agent too old: 1"
    assert suggested(fabric) == ["upgrade the agent of old"]
    fabric.apply(c.ReportNode("old", device=device()))
    fabric.settle()
    assert fabric.places("web") == ["old"]


def test_a_host_path_needs_its_owners_consent():
    fabric = Fabric()
    able = replace(device(), features=(Feature("containerd.volumes", True), Feature("privileged", True)))
    fabric.join("a", info=able)
    assert placed(fabric, replace(service(), volumes=(Volume("v", host_path=HostPathVolume("/srv/x")),))) == []
    assert suggested(fabric) == ["ask the owner of a to list /srv/x:ro"]
    fabric.join("b", info=replace(able, owner=OwnerTerms(accepting=True, host_paths=("/srv",))))
    fabric.settle()
    assert fabric.places("web") == ["b"]


@pytest.mark.parametrize(
    ("terms", "nodes"),
    [
        ([term("cores", "Gt", "4")], {"b"}),
        ([term("cores", "Lt", "4")], {"a"}),
        ([term("gpu", "Exists")], {"b"}),
        ([term("cores", "NotIn", "2")], {"b", "c"}),
        ([term("cores", "DoesNotExist"), term("node", "In", "a")], {"a", "c"}),
        ([term("gpu", "In", "big")], set()),
    ],
)
def test_a_node_must_match_one_required_term(fabric, terms, nodes):
    placement = Placement(node_affinity=tuple(replace(each, required=True) for each in terms))
    assert set(placed(fabric, service(replicas=3, cpu_millis=3000, placement=placement))) == nodes
    assert "prefer the node affinity instead of requiring it" in suggested(fabric)


def test_the_heavier_preference_wins_and_none_excludes(fabric):
    placement = Placement(node_affinity=(term("node", "In", "b", weight=20), term("node", "In", "c", weight=80)))
    for count, nodes in ((1, ["c"]), (2, ["b", "c"]), (3, ["a", "b", "c"])):
        assert placed(fabric, service(replicas=count, cpu_millis=3000, placement=placement)) == nodes


def test_affinity_selects_by_the_labels_of_replicas(fabric):
    database = replace(service(placement=Placement(node_selector={"node": "b"})), replica_labels={"tier": "db"})
    fabric.apply(c.PutWorkload(Metadata("db", NAMESPACE, {"tier": "own"}), database))
    fabric.settle()

    def near(value):
        wish = Affinity(
            topology_key="node", required=True, match_expressions=(LabelRequirement("tier", "In", (value,)),)
        )
        return service(placement=Placement(affinity=(wish,)))

    assert placed(fabric, near("db")) == ["b"]
    assert placed(fabric, near("own"), "other") == []


def test_anti_affinity_by_expression_repels_later_workloads(fabric):
    apart = AntiAffinity(topology_key="node", required=True, match_expressions=(LabelRequirement("noisy", "Exists"),))
    assert placed(fabric, service(placement=Placement(node_selector={"node": "a"}, anti_affinity=(apart,)))) == ["a"]
    noisy = replace(service(replicas=3, cpu_millis=3000), replica_labels={"noisy": "yes"})
    assert placed(fabric, noisy, "noisy") == ["b", "c"]


@pytest.mark.parametrize(
    ("placement", "path"),
    [
        (Placement(node_affinity=(NodeAffinity(),)), "nodeAffinity[0]"),
        (Placement(node_affinity=(term("a", "Gt", "x"),)), "nodeAffinity[0].matchExpressions[0].values"),
        (Placement(node_affinity=(term("a", "Exists", required=True, weight=3),)), "nodeAffinity[0].weight"),
        (Placement(node_affinity=(term("a", "Exists"),) * 65), "nodeAffinity"),
        (Placement(affinity=(Affinity("db", match_expressions=(LabelRequirement("a", "Exists"),)),)), "affinity[0]"),
        (
            Placement(anti_affinity=(AntiAffinity(match_expressions=(LabelRequirement("a", "Gt", ("1",)),)),)),
            "antiAffinity[0].matchExpressions[0].operator",
        ),
    ],
)
def test_invalid_terms_are_refused(placement, path):
    assert [v.path for v in validate_spec(service(placement=placement))] == [f"spec.placement.{path}"]


def test_init_containers_reserve_as_in_kubernetes():
    def container(cpu, memory, port, *, sidecar=False):
        asked = Resources(ResourceAmounts(cpu, memory * MIB))
        return Container("c", "i", resources=asked, sidecar=sidecar, ports=(ContainerPort(host_port=port),))

    first = (container(900, 1, 1), container(50, 10, 2, sidecar=True), container(870, 20, 3))
    spec = replace(service(cpu_millis=100, memory_bytes=64 * MIB), init_containers=first)
    assert fragment_of(spec) == ResourceAmounts(870 + 50, (64 + 10) * MIB)
    assert host_ports_of(spec) == {(2, "TCP")}


def test_a_replica_under_a_network_policy_needs_a_node_that_enforces_it():
    fabric = Fabric()
    fabric.join("a")
    fabric.apply(PutNetworkPolicy(Metadata("closed", NAMESPACE), NetworkPolicySpec()))
    assert placed(fabric, service()) == []
    fabric.join("b", info=replace(device(), features=(Feature(FEATURE, True),)))
    assert placed(fabric, service(replicas=2)) == ["b", "b"]
