"""What the replicas of Compose apps resolve and reach: from the file, through the catalog, to a node's tables."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network

import pytest

from cloudless.agent.core.routing import dns
from cloudless.agent.core.routing.service_dns import Client, ServiceResolver
from cloudless.agent.network.attached import AttachedReplica
from cloudless.agent.network.catalogue import CatalogueCache
from cloudless.agent.network.isolation import Isolation, RemoteFabric, packets
from cloudless.agent.state.journal import frame
from cloudless.api.v1 import session_pb2
from cloudless.coordinator.core.commands import PutWorkload, ReportNetwork
from cloudless.coordinator.network.core.app_networks import lone_networks
from cloudless.coordinator.network.core.policies import members_touched
from cloudless.coordinator.network.services.state import DeleteService, PutService
from cloudless.coordinator.sessions.catalog.service_catalog import Catalogue
from cloudless.core.model import Feature
from cloudless.core.service import Service, ServiceSpec
from cloudless.core.spec import Metadata, WorkloadType
from cloudless.core.syntax.labels import APP, COMPOSE_ADDRESSES
from cloudless.core.translated.compose_settings import ComposeSettings
from cloudless.manifest import Source, parse
from cloudless.manifest.workstation import Workstation
from cloudless.resources.service.networks import FEATURE
from cloudless.testing.fakes.fabric_model import Fabric, device, service
from cloudless.testing.network.dns import ask, read_answer

VIRTUAL = "10.192.0.0/16"
PLAIN = "services: {web: {image: a}, db: {image: a, container_name: Store}}"


def behind(network: str = "external: true") -> str:
    return f"""
services:
  web: {{image: a, networks: {{default: {{aliases: [inner]}}, proxy: {{aliases: [outer]}}}}}}
  db: {{image: a}}
networks: {{proxy: {{{network}}}}}
"""


def proxy(network: str = "name: proxy") -> str:
    return f"services: {{nginx: {{image: a, networks: [edge]}}}}\nnetworks: {{edge: {{{network}}}}}"


class World:
    """One node, which has only its saved copy of the catalog. A workload is named NAME or NAMESPACE/NAME."""

    def __init__(self, directory) -> None:
        self.directory, self.fabric = directory, Fabric()
        self.fabric.join("n1", info=replace(device(), features=(Feature(FEATURE, True),)))
        self.fabric.apply(ReportNetwork("n1", "10.160.0.0/16"))

    def up(self, project, text, namespace="default", *, app=True, adopted=()):
        settings = ComposeSettings(project_name=project, app=app, adopted={name: name for name in adopted})
        parsed = parse([Source("compose.yaml", text)], workstation=Workstation(self.directory, {}, settings))
        assert not parsed.problems
        for each in (*parsed.manifests, *parsed.services):
            labels = {**each.metadata.labels, **({APP: project} if app else {})}
            self.put(replace(each.metadata, namespace=namespace, labels=labels), each.spec)

    def put(self, metadata, spec):
        is_service = isinstance(spec, ServiceSpec)
        command = (
            PutService(metadata, spec, None, VIRTUAL) if is_service else PutWorkload(metadata, service(replicas=1))
        )
        assert self.fabric.apply(command).result.accepted
        self.fabric.settle()

    def native(self, name):
        self.put(Metadata(name, "default"), None)
        self.put(Metadata(name, "default"), ServiceSpec(workload=name, all_ports=True))

    def node(self):
        state, catalogue = self.fabric.state, Catalogue(VIRTUAL)
        assert catalogue.catch_up(state, len(self.fabric.log), "n1")
        first, self.copy = (CatalogueCache(self.directory / "copy", fabric="f") for _ in range(2))
        first.take(list(catalogue.whole.since(0)))
        (self.directory / "copy").write_bytes(frame(first._whole().SerializeToString(), fabric="f"))
        self.copy.load()
        isolation, residents = Isolation("br0", apps=self.copy.apps), {}
        for number, replica in enumerate(state.replicas.values(), 2):
            resident = AttachedReplica("cl", IPv4Address(f"10.160.0.{number}"), replica.namespace)
            isolation.put(replica.id, resident)
            residents[f"{replica.namespace}/{replica.workload}".removeprefix("default/")] = resident
        return isolation, residents

    def resolved(self, client, name):
        """The Services of a name, which must be the same with and without the search list."""
        isolation, residents = self.node()
        resolver, resident = ServiceResolver(self.copy.services), residents[client]
        resolver.renew(IPv4Network(VIRTUAL))
        who = Client(resident.namespace, in_app=isolation.app_replica_at(str(resident.address)))
        forms = (
            name,
            f"{name}.{who.namespace}",
            f"{name}.{who.namespace}.svc.cloudless",
            f"{name}.{who.namespace}.svc",
        )
        answers = (resolver.answer(dns.read_query(ask(each)), bytes_max=512, client=who) for each in forms)
        (addresses,) = {tuple(read_answer(each).records) if each else () for each in answers}
        return {key[1] for key, each in self.fabric.state.table(Service).items() if each.virtual_ip in addresses}

    def reaches(self, client, server):
        isolation, residents = self.node()
        table = packets("br0", residents.values(), RemoteFabric({}), apps=isolation._app_addresses())
        chain = dict(each.split(" : goto ") for each in table.sets["replicas"][1])[str(residents[server].address)]
        while chain not in ("accept", "refuse"):
            rules = (rule.split() for rule in table.chains[chain])
            source = str(residents[client].address)
            chain = next(rule[-1] for rule in rules if rule[0] == "goto" or source in table.sets[rule[2][1:]][1])
        return chain == "accept"


@pytest.fixture
def world(tmp_path):
    return World(tmp_path)


def test_each_app_has_its_own_names_and_others_use_the_long_one(world):
    world.up("shop", PLAIN)
    world.up("blog", PLAIN)
    world.native("tool")
    for name in ("db", "store", "shop-db", "shop-db-1"):
        assert world.resolved("shop-web", name) == {"shop-db"}
    assert world.resolved("blog-web", "DB") == {"blog-db"}
    assert world.resolved("blog-web", "shop-db") == world.resolved("tool", "db") == set()
    assert world.resolved("tool", "shop-db") == {"shop-db"}
    assert world.resolved("shop-web", "tool") == {"tool"}
    assert [world.reaches(each, "shop-db") for each in ("shop-web", "tool", "blog-web")] == [True, True, False]
    assert world.reaches("shop-web", "tool")


@pytest.mark.parametrize("other", ["adopted", "applied", "native", "on the network"])
def test_a_missing_service_does_not_resolve_to_that_of_another(world, other):
    world.up("shop", behind())
    if other == "native":
        world.native("db")
    else:
        text = "services: {db: {image: a}}\nnetworks: {default: {name: proxy}}"
        world.up("old", text, app=other != "applied", adopted=["db"] if other == "adopted" else [])
    assert world.resolved("shop-web", "db") == {"shop-db"}
    for gone in ("shop-db", "shop-web"):
        assert world.fabric.apply(DeleteService("default", gone)).result.accepted
        assert world.resolved("shop-web", "db") == set()


def test_a_service_of_a_disabled_profile_keeps_its_name(world):
    world.native("db")
    world.up("shop", "services: {web: {image: a}, db: {image: a, profiles: [data]}}")
    assert world.resolved("shop-web", "db") == set()


def test_an_adopted_service_keeps_its_clients_and_gains_none(world):
    world.up("old", PLAIN, adopted=["web", "db"])
    world.up("blog", "services: {web: {image: a}}")
    world.native("tool")
    for client in ("web", "tool"):
        assert world.resolved(client, "db") == world.resolved(client, "store") == {"db"}
        assert world.reaches(client, "db")
    assert world.resolved("blog-web", "db") == world.resolved("blog-web", "store") == set()
    assert not world.reaches("blog-web", "db")


def test_an_app_finds_its_services_that_it_has_not_adopted_yet(world):
    world.up("old", PLAIN, app=False)
    world.up("old", PLAIN.replace("container_name: Store", "profiles: [data]"), adopted=["web"])
    assert world.resolved("web", "db") == {"db"}


def test_a_shared_network_joins_only_the_services_on_it(world):
    world.up("shop", behind())
    world.up("edge", proxy())
    for name in ("web", "outer", "shop-web", "shop-web-1"):
        assert world.resolved("edge-nginx", name) == {"shop-web"}
    for name in ("db", "shop-db", "inner"):
        assert world.resolved("edge-nginx", name) == set()
    assert [world.resolved(each, "nginx") for each in ("shop-web", "shop-db")] == [{"edge-nginx"}, set()]
    assert [world.reaches("edge-nginx", each) for each in ("shop-web", "shop-db")] == [True, False]
    assert [world.reaches(each, "edge-nginx") for each in ("shop-web", "shop-db")] == [True, False]


def test_the_default_network_of_an_app_has_its_name_in_docker(world):
    world.up("shop", PLAIN)
    world.up("edge", proxy("external: true, name: shop_default"))
    assert world.resolved("edge-nginx", "store") == {"shop-db"}


def test_an_applied_project_is_on_every_shared_network(world):
    world.up("old", "services: {mail: {image: a}}", app=False)
    world.up("shop", behind())
    assert [world.resolved(each, "mail") for each in ("shop-web", "shop-db")] == [{"mail"}, set()]
    assert world.resolved("mail", "shop-db") == {"shop-db"}
    assert world.reaches("shop-web", "mail")


@pytest.mark.parametrize(
    ("of_shop", "of_edge", "joined"),
    [("edge", "shop", True), ("edge", "'*'", True), ("", "'*'", False), ("edge", "", False), ("x", "shop", False)],
)
def test_a_network_spans_namespaces_only_if_both_agree(world, of_shop, of_edge, joined):
    world.up("shop", behind(f"external: true, x-cloudless: {{namespaces: [{of_shop}]}}"), "shop")
    world.up("edge", proxy(f"name: proxy, x-cloudless: {{namespaces: [{of_edge}]}}"), "edge")
    assert world.resolved("edge/edge-nginx", "outer") == ({"shop-web"} if joined else set())
    assert world.reaches("edge/edge-nginx", "shop/shop-web") is joined
    assert world.reaches("shop/shop-web", "edge/edge-nginx") is joined
    assert not world.reaches("edge/edge-nginx", "shop/shop-db")


def test_an_external_network_without_another_member_is_reported(world):
    def warnings(*visible):
        return "".join(lone_networks(world.fabric.state, "shop", "shop", visible.__contains__))

    world.up("shop", behind(), "shop")
    assert "no other app is on the external network proxy" in warnings("shop", "edge")
    world.up("edge", proxy(), "edge")
    assert "{namespaces: [edge]}" in warnings("shop", "edge")
    assert "edge" not in warnings("shop")
    world.up("edge", proxy(), "shop")
    assert not warnings("shop", "edge")


def test_a_replica_stays_in_its_app_when_the_catalog_drops_it(world):
    world.up("shop", PLAIN)
    isolation, residents = world.node()
    address = str(residents["shop-web"].address)
    assert isolation.app_replica_at(address).app == "shop"
    world.copy.take([session_pb2.Catalogue(full=True)])
    assert not world.copy.apps().by_id
    assert isolation.app_replica_at(address).app == "shop"


def test_adoption_reaches_the_node_of_a_running_replica(world):
    world.up("old", PLAIN, app=False)
    before = world.fabric.state
    stored = before.workloads["default", "db"].metadata
    applied = world.fabric.apply(
        PutWorkload(replace(stored, labels={**stored.labels, APP: "old"}), service(replicas=1))
    )
    assert members_touched(before, applied.state, applied.changes) == {"n1"}


def test_an_agent_that_does_not_know_apps_gets_none_of_their_replicas(world):
    world.fabric = Fabric()
    world.fabric.join("released")
    world.up("old", "services: {mail: {image: a}}", app=False)
    world.up("shop", PLAIN)
    labels = world.fabric.state.workloads["default", "shop-db"].metadata.labels
    everywhere = replace(service(replicas=0), type=WorkloadType.SYSTEM)
    assert world.fabric.apply(PutWorkload(Metadata("shop-global", "default", labels), everywhere)).result.accepted
    world.fabric.settle()
    assert [each.workload for each in world.fabric.state.replicas_on("released")] == ["mail"]


STATIC = """
services:
  dns: {image: a, networks: {front: {ipv4_address: 172.20.0.2}}}
  web: {image: a, networks: [front], dns: [172.20.0.2]}
  db: {image: a}
networks: {front: {}}
"""


def redirects(world):
    """By workload, the Service at each address."""
    world.node()
    world.copy._node_id, state = "n1", world.fabric.state
    names = {each.virtual_ip: key[1] for key, each in state.table(Service).items()}
    return {
        state.replicas[id_].workload: {address: names.get(to) for address, to in found.items()}
        for id_, found in world.copy.redirects().items()
    }


def test_a_static_address_holds_only_on_its_own_network_of_its_project(world):
    world.up("old", STATIC, app=False)
    world.up("shop", STATIC)
    world.native("tool")
    old, shop = {"172.20.0.2": "dns"}, {"172.20.0.2": "shop-dns"}
    assert redirects(world) == {"dns": old, "web": old, "shop-dns": shop, "shop-web": shop}
    world.fabric.apply(DeleteService("default", "dns"))
    assert redirects(world)["web"] == {"172.20.0.2": None}


def test_a_static_address_reaches_the_node_of_a_running_replica(world):
    world.native("tool")
    for text, wanted in (("10.5.0.2=tool 127.0.0.1=tool 10.5.0.3;x=tool 10.5.0.4=", {"10.5.0.2": "tool"}), ("", None)):
        before, metadata = (
            world.fabric.state,
            Metadata("tool", "default", {}, {COMPOSE_ADDRESSES: text} if text else {}),
        )
        applied = world.fabric.apply(PutWorkload(metadata, service(replicas=1)))
        assert members_touched(before, applied.state, applied.changes) == {"n1"}
        world.fabric.settle()
        assert set(world.fabric.state.replicas) == set(before.replicas)
        if wanted:
            assert redirects(world) == {"tool": wanted}


def test_an_agent_that_does_not_know_static_addresses_gets_none_of_their_clients(world):
    world.fabric = Fabric()
    world.fabric.join("released")
    world.up("old", "services: {mail: {image: a}}", app=False)
    world.up("old", STATIC, app=False)
    assert {each.workload for each in world.fabric.state.replicas_on("released")} == {"mail", "db"}
    running = list(world.fabric.state.replicas_on("released"))
    world.up("old", "services: {mail: {image: a, networks: {default: {ipv4_address: 10.5.0.2}}}}", app=False)
    assert list(world.fabric.state.replicas_on("released")) == running
