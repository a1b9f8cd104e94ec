"""The service catalog of a node that knows only its peers."""

import random

import pytest

from cloudless.agent.network.catalogue import CatalogueCache
from cloudless.agent.state.journal import frame
from cloudless.api.v1.session_pb2 import Hello, NodeEndpoints
from cloudless.coordinator.core.commands import ReportedReplica, ReportNetwork, ReportReplicas
from cloudless.coordinator.network.core.address_owners import address_owners_of
from cloudless.coordinator.network.policies.state import PutNetworkPolicy
from cloudless.coordinator.network.services.state import DeleteService, PutService
from cloudless.coordinator.sessions.catalog import catalog_log
from cloudless.coordinator.sessions.catalog.catalog_view import CatalogueView
from cloudless.coordinator.sessions.catalog.service_catalog import Catalogue
from cloudless.coordinator.sessions.overlay_map import MapView, NetworkMaps
from cloudless.core.model import ReplicaPhase, ReplicaStatus
from cloudless.core.rules.service import with_defaults
from cloudless.core.service import ServicePort, ServiceSpec
from cloudless.core.spec import LabelSelector, Metadata
from cloudless.resources.networkpolicy.model import NetworkPolicyRules, NetworkPolicySpec
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, service

VIRTUAL, REPLICAS = "10.192.0.0/16", "10.160.0.0/11"
WEB = PutService(
    Metadata("web", NAMESPACE),
    with_defaults(ServiceSpec(workload="web", ports=(ServicePort("", 80),))),
    network=VIRTUAL,
)


class Rig:
    """A fabric with three replicas on other nodes, and the session of the node `here`."""

    def __init__(self, path):
        self.fabric, self.copy = Fabric(), CatalogueCache(path, fabric="f")
        self.catalogue, self.maps = Catalogue(VIRTUAL, replicas=REPLICAS), NetworkMaps(REPLICAS, whole_nodes_max=0)
        for name in "abcde":
            self.join(name)
        self.fabric.put("web", service(replicas=3))
        self.fabric.settle()
        self.replicas = self.fabric.replicas("web")
        self.hosts = {each.node_id for each in self.replicas}
        for replica in self.replicas:
            self.report(replica, 2)
        self.join("here")
        self.digest = b""
        self.connect()

    def apply(self, command):
        before, applied = self.fabric.state, self.fabric.apply(command)
        self.maps.follow(applied.state.nodes)
        self.catalogue.changed.clear()
        self.catalogue.note(before, applied.state, applied.changes)
        self.catalogue.advance_to(self.fabric.index, state=applied.state, index=self.fabric.index)

    def join(self, name):
        self.fabric.join(name)
        self.apply(ReportNetwork(name, REPLICAS))

    def report(self, replica, host):
        address = self.fabric.state.nodes[replica.node_id].network.subnets[0].replace(".0/24", f".{host}")
        status = ReplicaStatus(ReplicaPhase.READY, address=address)
        self.apply(ReportReplicas(replica.node_id, (ReportedReplica(replica.id, status),)))

    def connect(self, peers=(), *, partial=True):
        self.map_view = MapView(self.maps, "here")
        hello = Hello(catalogue_partial=partial, catalogue_peers=peers, catalogue_digest=self.digest)
        self.view = CatalogueView(self.catalogue, self.map_view, hello)
        return self.send()

    def ask(self, *peers):
        self.map_view.update(NodeEndpoints(takes_partial=True, wanted_nodes=peers), {})
        self.send()

    def send(self):
        if parts := self.view.update(self.fabric.state, self.fabric.index):
            assert [part.more for part in parts] == [True] * (len(parts) - 1) + [False]
            self.copy.take(parts)
            self.digest = parts[-1].digest
        return parts


@pytest.fixture
def rig(tmp_path):
    return Rig(tmp_path / "copy")


def test_a_node_hears_nothing_of_other_nodes_and_their_replicas(rig):
    assert set(rig.copy.nodes) == {"here"}
    rig.join("new")
    assert not rig.view.is_affected()
    rig.report(rig.replicas[0], 9)
    assert not rig.view.is_affected()
    assert not rig.send()


def test_unlisted_subnets_are_inside_the_fabric_after_a_restart(rig, tmp_path):
    rig.ask("a")
    (tmp_path / "copy").write_bytes(frame(rig.copy._whole().SerializeToString(), fabric="f"))
    restarted = CatalogueCache(tmp_path / "copy", fabric="f")
    restarted.load()
    assert set(restarted.nodes) == {"here", "a"}
    assert REPLICAS in restarted.networks()


def test_a_policy_can_select_replicas_on_any_node(rig):
    rig.apply(PutNetworkPolicy(Metadata("all", NAMESPACE), NetworkPolicySpec(LabelSelector(), NetworkPolicyRules())))
    rig.send()
    assert {each.id for each in rig.copy.restrictions().replicas} == {each.id for each in rig.replicas}


def test_a_new_session_keeps_the_peers_and_repeats_no_service(rig):
    rig.apply(WEB)
    rig.ask(*"abcde")
    assert not any(part.services for part in rig.connect(list("abcde")))
    assert len(rig.copy.nodes) == 6
    assert rig.copy.services


def test_an_older_agent_gets_every_node(rig):
    (message,) = rig.connect(partial=False)
    assert (len(message.nodes), message.full, message.replicas) == (6, True, "")


def test_a_node_with_too_many_peers_gets_every_node(rig):
    rig.ask(*map(str, range(300)))
    assert (len(rig.copy.nodes), rig.copy.replicas) == (6, "")


@pytest.mark.parametrize("seed", range(4))
def test_a_node_has_exactly_its_peers_and_the_hosts_of_services(rig, seed, monkeypatch):
    monkeypatch.setattr(catalog_log, "PART_BYTES", 60)
    monkeypatch.setattr(catalog_log, "GONE_KEPT", seed * 2)
    rng, peers, served = random.Random(seed), [], False
    for _ in range(80):
        if rng.random() < 0.3:
            served = not served
            rig.apply(WEB if served else DeleteService(NAMESPACE, "web"))
        else:
            rig.report(rng.choice(rig.replicas), rng.randrange(2, 200))
        if rng.random() < 0.2:
            rig.connect(peers := rng.sample("abcde", rng.randrange(3)))
        elif rng.random() < 0.2:
            peers.append(rng.choice("abcde"))
            rig.ask(*peers)
        elif rig.view.is_affected():
            rig.send()
        wanted = {"here", *peers, *(rig.hosts if served else ())}
        assert rig.copy.nodes == {each: address_owners_of(rig.fabric.state, each) for each in wanted}
