"""Network policies: validation, and what the nodes learn of them and when."""

from __future__ import annotations

import dataclasses
from pathlib import Path

import pytest

from cloudless.agent.network.catalogue import CatalogueCache
from cloudless.agent.state.journal import frame
from cloudless.coordinator.core.commands import PutWorkload, ReportNetwork
from cloudless.coordinator.network.core.policies import admits_process, is_restricted, members_touched, selected_by
from cloudless.coordinator.network.policies.state import DeleteNetworkPolicy, PutNetworkPolicy
from cloudless.coordinator.sessions.catalog.service_catalog import Catalogue
from cloudless.core.spec import LabelSelector, Metadata, SecurityContext
from cloudless.manifest import Source, parse
from cloudless.resources.networkpolicy.model import (
    NetworkPolicy,
    NetworkPolicyPeer,
    NetworkPolicyPort,
    NetworkPolicyRule,
    NetworkPolicyRules,
    NetworkPolicySpec,
)
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, service

HEAD = "apiVersion: cloudless.dev/v1\nkind: NetworkPolicy\nmetadata: {name: db}\nspec: "
DB = Metadata("db", NAMESPACE, {"app": "db", "owner": "alice"})
RULES = (
    NetworkPolicyRule(ports=(NetworkPolicyPort(port="80"),)),
    NetworkPolicyRule((NetworkPolicyPeer(LabelSelector()),)),
)
POLICY = NetworkPolicySpec(LabelSelector({"app": "db"}), NetworkPolicyRules(RULES))


@pytest.mark.parametrize(
    ("rule", "problem"),
    [
        ("peers: [{replicas: {}}, {namespaces: {}}, {cidr: 10.0.0.1/8, exceptCidrs: [10.1.0.0/16]}]", ""),
        ("ports: [{port: http}, {protocol: UDP}, {port: 1, endPort: 65535}]", ""),
        ("peers: [{}]", "peers[0]: the peer is empty"),
        ("peers: [{cidr: 10.0.0.0/8, replicas: {}}]", "a cidr or selectors, not both"),
        ("peers: [{cidr: '10.0.0.0/8; accept'}]", "is not a network"),
        ("peers: [{cidr: 10.0.0.0/8, exceptCidrs: ['::/0']}]", "exceptCidrs[0]: '::/0' is not a network inside cidr"),
        ("peers: [{replicas: {matchExpressions: [{key: a, operator: Near}]}}]", "unknown operator"),
        ("ports: [{port: 70000}]", "ports[0].port"),
        ("ports: [{port: http, endPort: 90}]", "a range starts at a port number"),
        ("ports: [{port: 90, endPort: 80}]", "endPort: 80 is out of range"),
        (f"ports: [{'{port: 1}, ' * 257}]", "257 ports are too many"),
    ],
)
def test_each_problem_has_its_location(rule: str, problem: str) -> None:
    found = [str(each) for each in parse([Source("db.yaml", f"{HEAD}{{egress: {{allow: [{{{rule}}}]}}}}")]).problems]
    assert len(found) == bool(problem), found
    assert problem in "".join(found)


@pytest.fixture
def fabric() -> Fabric:
    made = Fabric()
    made.join("n1")
    made.apply(ReportNetwork("n1", "10.160.0.0/16"))
    made.apply(PutWorkload(DB, service(replicas=1)))
    made.settle()
    assert made.apply(PutNetworkPolicy(Metadata("db", NAMESPACE), POLICY)).result.accepted
    return made


def test_a_node_learns_its_replicas_before_they_start_and_keeps_them(fabric: Fabric, tmp_path: Path) -> None:
    catalogue, copy = Catalogue("10.192.0.0/16"), CatalogueCache(tmp_path / "copy", fabric="f")

    def catch_up() -> None:
        known = catalogue.whole.version
        assert catalogue.catch_up(fabric.state, len(fabric.log), "n1")
        copy.take(list(catalogue.whole.since(known)))

    catch_up()
    (member,) = copy.restrictions().replicas
    assert (member.address, member.labels) == ("", {"app": "db"}), "labels that no policy uses stay private"
    by_owner = dataclasses.replace(POLICY, selector=LabelSelector({"owner": "alice"}))
    fabric.apply(PutNetworkPolicy(Metadata("owner", NAMESPACE), by_owner))
    fabric.apply(DeleteNetworkPolicy(NAMESPACE, "db"))
    catch_up()
    (tmp_path / "copy").write_bytes(frame(copy._whole().SerializeToString(), fabric="f"))
    rebooted = CatalogueCache(tmp_path / "copy", fabric="f")
    rebooted.load()
    assert [policy.spec for policy in rebooted.restrictions().policies] == [by_owner]
    assert [each.labels for each in rebooted.restrictions().replicas] == [{"owner": "alice"}]


def test_a_changed_label_reaches_the_nodes(fabric: Fabric) -> None:
    before = fabric.state
    applied = fabric.apply(PutWorkload(dataclasses.replace(DB, labels={"app": "web"}), service(replicas=1)))
    assert members_touched(before, applied.state, applied.changes) == {"n1"}


def test_unenforced_policy_is_reported(fabric: Fabric) -> None:
    ((_, reason),) = selected_by(fabric.state, fabric.state.table(NetworkPolicy)[NAMESPACE, "db"])
    assert reason == "the node's agent is too old; upgrade it"
    assert is_restricted(fabric.state, DB, service())
    assert not is_restricted(fabric.state, dataclasses.replace(DB, namespace="other"), service())
    on_host = dataclasses.replace(service(), security_context=SecurityContext(host_network=True))
    assert not is_restricted(fabric.state, DB, on_host)


def test_a_process_is_admitted_only_by_a_rule_without_peers(fabric: Fabric) -> None:
    (replica,) = fabric.replicas("db")
    assert [admits_process(fabric.state, replica, port) for port in (80, 81)] == [True, False]
