"""Services in the log: endpoints, virtual IPs, and the effects of a change."""

from __future__ import annotations

import dataclasses

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from cloudless.coordinator.core.commands import (
    Command,
    PutWorkload,
    ReportedReplica,
    ReportNetwork,
    ReportNode,
    ReportReplicas,
    UpdateNode,
)
from cloudless.coordinator.fsm.machine import Applied
from cloudless.coordinator.network.core.address_owners import address_owners_of, nodes_touched
from cloudless.coordinator.network.core.endpoints import Selection, endpoints_of, entry_of, services_touched
from cloudless.coordinator.network.core.policies import ReferencedNames, members_of
from cloudless.coordinator.network.services.state import DeleteService, PutService
from cloudless.core.containers.image_port import IMAGE_PORT, choose_port
from cloudless.core.model import ContainerStatus, NodeState, ReplicaPhase, ReplicaStatus
from cloudless.core.rules.service import with_defaults
from cloudless.core.service import Service, ServiceBackend, ServiceEndpoint, ServicePort, ServiceSpec
from cloudless.core.spec import ContainerPort, Metadata, Protocol
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, service

NETWORK = "10.192.0.0/16"


def workload(fabric: Fabric, name: str, *, replicas: int = 2, port: int = 8080, **labels: str) -> None:
    spec = service(replicas=replicas)
    containers = (dataclasses.replace(spec.containers[0], ports=(ContainerPort("http", port),)),)
    fabric.apply(PutWorkload(Metadata(name, NAMESPACE, labels), dataclasses.replace(spec, containers=containers)))


def say(fabric: Fabric, replica_id: str, phase: ReplicaPhase = ReplicaPhase.READY, address: str = "") -> Applied:
    replica = fabric.state.replicas[replica_id]
    network = fabric.state.nodes[replica.node_id].network
    subnet = network.subnets[0] if network else "10.160.0.0/24"
    where = address or subnet.replace(".0/24", f".{sorted(fabric.state.replicas).index(replica_id) + 2}")
    status = ReplicaStatus(phase, address=where, since_ms=fabric.now_ms)
    return fabric.apply(ReportReplicas(replica.node_id, (ReportedReplica(replica_id, status),)))


def put(fabric: Fabric, name: str, **spec: object) -> None:
    base: dict[str, object] = {"ports": (ServicePort("http", 80, "http"),)}
    made = with_defaults(ServiceSpec(**{**base, **spec}))  # type: ignore[arg-type]
    assert fabric.apply(PutService(Metadata(name, NAMESPACE), made, network=NETWORK)).result.accepted


def served(fabric: Fabric, name: str) -> list[tuple[str, tuple[int, ...]]]:
    found = endpoints_of(fabric.state, fabric.state.table(Service)[NAMESPACE, name])
    return [(endpoint.node_id, endpoint.ports) for endpoint in found]


@pytest.fixture
def fabric() -> Fabric:
    made = Fabric()
    for node_id in ("n1", "n2"):
        made.join(node_id)
        made.apply(ReportNetwork(node_id, "10.160.0.0/16"))
    workload(made, "web", app="web", tier="front")
    workload(made, "other", replicas=1, port=9090, app="web")
    made.settle()
    for replica_id in made.state.replicas:
        say(made, replica_id)
    return made


def test_labels_or_a_name_select_and_ports_are_found_by_name(fabric: Fabric) -> None:
    put(fabric, "front", selector={"app": "web", "tier": "front"})
    put(fabric, "all", selector={"app": "web"}, ports=(ServicePort("http", 80, "http"), ServicePort("x", 81, "7")))
    put(fabric, "one", workload="other", ports=(ServicePort("", 80, "nothing"),))
    put(fabric, "none", selector={"app": "elsewhere"})
    assert sorted(served(fabric, "front")) == [("n1", (8080,)), ("n2", (8080,))]
    assert sorted(ports for _, ports in served(fabric, "all")) == [(8080, 7), (8080, 7), (9090, 7)]
    assert [ports for _, ports in served(fabric, "one")] == [(0,)]
    assert served(fabric, "none") == []


def test_only_ready_replicas_with_an_address_of_their_own_serve(fabric: Fabric) -> None:
    put(fabric, "web", workload="web")
    first, second = (replica.id for replica in fabric.replicas("web"))
    say(fabric, first, ReplicaPhase.RUNNING)
    assert len(served(fabric, "web")) == 1
    for address in ("127.0.0.1", "224.0.0.1", "0.0.0.0", "10.160.0.2; flush ruleset", "10.160.0.2 ", "::1"):
        say(fabric, second, address=address)
        assert served(fabric, "web") == [], address


def test_unreachable_node_serves_only_when_no_other_endpoint_exists(fabric: Fabric) -> None:
    put(fabric, "web", workload="web")
    fabric.apply(ReportNode("n1", NodeState.UNREACHABLE, "silent"))
    assert served(fabric, "web") == [("n2", (8080,))]
    fabric.apply(ReportNode("n2", NodeState.UNREACHABLE, "silent"))
    assert len(served(fabric, "web")) == 2


def test_a_node_port_belongs_to_one_service_or_to_workloads(fabric: Fabric) -> None:
    def asked(name: str, port: int, **more: object) -> str:
        ports = (ServicePort("", 80, "http", Protocol.TCP, port),)
        spec = with_defaults(ServiceSpec(workload="web", ports=ports, **more))  # type: ignore[arg-type]
        return fabric.apply(PutService(Metadata(name, NAMESPACE), spec, network=NETWORK)).result.message

    def hosted(port: int) -> str:
        spec = service()
        containers = (dataclasses.replace(spec.containers[0], ports=(ContainerPort("http", 80, host_port=port),)),)
        put = PutWorkload(Metadata("host", NAMESPACE), dataclasses.replace(spec, containers=containers))
        return fabric.apply(put).result.message

    assert asked("one", 3080) == ""
    assert asked("two", 3080) == f"port 3080/TCP of the nodes belongs to service {NAMESPACE}/one"
    assert hosted(3080) == f"port 3080/TCP of the nodes belongs to service {NAMESPACE}/one"
    assert hosted(3081) == ""
    assert asked("two", 3081) == f"port 3081/TCP of the nodes belongs to workload {NAMESPACE}/host"
    assert asked("one", 3080, node_selector={"node": "n2"}) == ""
    entry = entry_of(fabric.state, fabric.state.table(Service)[NAMESPACE, "one"])
    assert (entry.entrances, entry.ports[0].node_port) == (("n2",), 3080)
    assert asked("one", 3080, node_selector={"node": "n9"}) == ""
    entry = entry_of(fabric.state, fabric.state.table(Service)[NAMESPACE, "one"])
    assert (entry.entrances, entry.ports[0].node_port) == ((), 0), (
        "a selector that matches no node must not open the port on all nodes"
    )


def test_a_label_keeps_the_node_ports_of_a_node_closed(fabric: Fabric) -> None:
    def opened_after(command: Command) -> tuple[tuple[str, ...], int]:
        before, applied = fabric.state, fabric.apply(command)
        assert services_touched(before, applied.state, applied.changes) == {(NAMESPACE, "web")}
        entry = entry_of(fabric.state, fabric.state.table(Service)[NAMESPACE, "web"])
        return entry.entrances, entry.ports[0].node_port

    put(fabric, "inner", workload="web")
    publish(fabric, "web", ServicePort("", 80, node_port=3080))
    label = "network.cloudless.io/node-ports"
    assert opened_after(UpdateNode("n2", set_labels={label: "false"})) == (("n1",), 3080)
    assert opened_after(UpdateNode("n1", set_labels={label: "false"})) == ((), 0)
    assert opened_after(UpdateNode("n2", set_labels={label: "true"})) == (("n2",), 3080)
    assert opened_after(UpdateNode("n1", remove_labels=(label,))) == ((), 3080)


def test_each_replica_belongs_to_the_first_backend_that_selects_it(fabric: Fabric) -> None:
    put(fabric, "split", backends=(ServiceBackend("web", weight=9), ServiceBackend(selector={"app": "web"})))
    entry = entry_of(fabric.state, fabric.state.table(Service)[NAMESPACE, "split"])
    assert entry.weights == (9, 1)
    assert {(each.ports, each.backend) for each in entry.endpoints} == {((8080,), 0), ((9090,), 1)}


def test_addresses_outside_of_the_fabric_serve_beside_replicas(fabric: Fabric) -> None:
    backends = (ServiceBackend("web", weight=9), ServiceBackend(addresses=("192.0.2.7",)))
    put(fabric, "moving", ports=(ServicePort("http", 80, "8080"),), backends=backends)
    outside, *replicas = entry_of(fabric.state, fabric.state.table(Service)[NAMESPACE, "moving"]).endpoints
    assert outside == ServiceEndpoint(address="192.0.2.7", ports=(8080,), backend=1)
    assert {(each.node_id, each.backend) for each in replicas} == {("n1", 0), ("n2", 0)}


def test_node_reports_only_its_own_subnets(fabric: Fabric) -> None:
    (first,) = (replica.id for replica in fabric.replicas("web") if replica.node_id == "n1")
    fabric.join("n3")
    assert address_owners_of(fabric.state, "n3") is None
    for address, known in (("10.160.0.9", True), ("10.160.1.9", False), ("10.160.0.9; flush ruleset", False)):
        say(fabric, first, address=address)
        found = address_owners_of(fabric.state, "n1")
        assert found is not None
        assert (address in found.replicas) is known
        assert set(found.replicas.values()) <= {NAMESPACE}
    assert address_owners_of(fabric.state, "gone") is None


def test_endpoint_address_must_belong_to_the_replica_node(fabric: Fabric) -> None:
    """Otherwise a node could make others expose a third node's address, or redirect its replica's traffic there."""
    put(fabric, "web", workload="web", allow_from=("*",))
    (mine,) = (replica.id for replica in fabric.replicas("web") if replica.node_id == "n1")
    for address, served_by in (
        ("10.160.0.9", {"n1"}),
        ("10.160.1.9", set()),  # in the subnet of n2
        ("192.168.1.1", set()),  # outside the fabric, as a process reports it
    ):
        say(fabric, mine, address=address)
        found = endpoints_of(fabric.state, fabric.state.table(Service)[NAMESPACE, "web"])
        assert {each.node_id for each in found if each.replica_id == mine} == served_by, address


@pytest.mark.parametrize(
    ("exposed", "port"), [("9000/tcp 53/udp 3000", 3000), ("22/tcp 80/tcp", 80), ("53/udp 70000/tcp x", 0)]
)
def test_services_and_policies_can_name_the_port_of_the_image(fabric: Fabric, exposed: str, port: int) -> None:
    put(fabric, "web", workload="web", ports=(ServicePort("http", 80, IMAGE_PORT),))
    (mine,) = (replica.id for replica in fabric.replicas("web") if replica.node_id == "n1")
    say(fabric, mine)
    before, replica = fabric.state, fabric.state.replicas[mine]
    container = ContainerStatus(service().containers[0].name, image_port=choose_port(dict.fromkeys(exposed.split())))
    status = dataclasses.replace(replica.status, containers=(container,))
    applied = fabric.apply(ReportReplicas("n1", (ReportedReplica(mine, status),)))
    assert ("n1", (port,)) in served(fabric, "web")
    assert bool(services_touched(before, fabric.state, applied.changes)) == bool(port)
    members = members_of(fabric.state, "n1", ReferencedNames(frozenset(), frozenset({IMAGE_PORT})))
    assert [each.container_port for member in members for each in member.ports] == ([port] if port else [])


STEPS = st.lists(
    st.tuples(
        st.sampled_from(["put", "drop", "ready", "unready", "label", "node", "delete", "network"]), st.integers(0, 5)
    ),
    max_size=12,
)


@settings(max_examples=25, deadline=None)
@given(STEPS)
def test_touched_services_and_nodes_are_exactly_those_that_changed(steps: list[tuple[str, int]]) -> None:
    fabric = Fabric()
    fabric.join("n1")
    fabric.join("n2")
    workload(fabric, "w0", app="a0")
    workload(fabric, "w1", app="a1")
    fabric.settle()
    known = {key: entry_of(fabric.state, each) for key, each in fabric.state.table(Service).items()}
    before = fabric.state
    residents = {node_id: address_owners_of(before, node_id) for node_id in before.nodes}
    selection = Selection(before)

    def follow(applied: Applied) -> None:
        nonlocal before
        selection.follow(applied.state)
        for key in services_touched(before, applied.state, applied.changes):
            service_now = applied.state.table(Service).get(key)
            if service_now is None:
                known.pop(key, None)
            else:
                known[key] = entry_of(applied.state, service_now, selection)
        for node_id in nodes_touched(before, applied.state, applied.changes):
            residents[node_id] = address_owners_of(applied.state, node_id)
        before = applied.state
        assert residents == {node_id: address_owners_of(before, node_id) for node_id in before.nodes}
        assert known == {key: entry_of(before, each) for key, each in before.table(Service).items()}

    fabric.observers.append(follow)
    for what, number in steps:
        half = number % 2
        replicas = sorted(fabric.state.replicas)
        if what == "put" and number == 5:
            put(
                fabric,
                "s5",
                node_selector={"zone": "z1"},
                backends=(ServiceBackend("w0"), ServiceBackend(selector={"app": "a1"}, weight=9)),
            )
        elif what == "put":
            put(fabric, f"s{number}", **({"selector": {"app": f"a{half}"}} if number < 4 else {"workload": f"w{half}"}))
        elif what == "label":
            workload(fabric, f"w{half}", app=f"a{number % 3}")
        elif what == "node":
            state = NodeState.READY if number < 3 else NodeState.UNREACHABLE
            fabric.apply(ReportNode(f"n{half + 1}", state, "said"))
        elif what == "network":
            fabric.apply(ReportNetwork(f"n{half + 1}", "10.160.0.0/16", subnet=f"10.160.{number % 3}.0/24"))
        elif what == "delete":
            command: Command = DeleteService(NAMESPACE, f"s{number}")
            fabric.apply(command)
        elif what == "drop":
            fabric.settle()
        elif replicas and (replica := fabric.state.replicas[replicas[number % len(replicas)]]).node_id:
            say(fabric, replica.id, ReplicaPhase.READY if what == "ready" else ReplicaPhase.RUNNING)


def relabel(fabric: Fabric, name: str, **changes: object) -> None:
    record = fabric.state.workloads[NAMESPACE, name]
    assert fabric.apply(PutWorkload(record.metadata, dataclasses.replace(record.spec, **changes))).result.accepted  # type: ignore[arg-type]


def test_each_replica_is_selected_by_the_labels_of_its_own_generation(fabric: Fabric) -> None:
    put(fabric, "old", selector={"tier": "front"})
    put(fabric, "new", selector={"version": "2"})
    relabel(fabric, "web", replica_labels={"version": "2"})
    assert (len(served(fabric, "old")), len(served(fabric, "new"))) == (2, 0)
    fabric.settle()
    fresh = [replica.id for replica in fabric.replicas("web") if replica.generation == 2]
    before = fabric.state
    applied = say(fabric, fresh[0])
    assert (NAMESPACE, "new") in services_touched(before, applied.state, applied.changes)
    assert len(served(fabric, "new")) == 1
    old = endpoints_of(fabric.state, fabric.state.table(Service)[NAMESPACE, "old"])
    assert fresh[0] not in [endpoint.replica_id for endpoint in old]


def test_publish_not_ready_lists_replicas_that_have_an_address(fabric: Fabric) -> None:
    put(fabric, "web", workload="web", publish_not_ready=True)
    first, second = (replica.id for replica in fabric.replicas("web"))
    before = fabric.state
    applied = say(fabric, first, ReplicaPhase.RUNNING)
    assert services_touched(before, applied.state, applied.changes) == {(NAMESPACE, "web")}
    found = endpoints_of(fabric.state, fabric.state.table(Service)[NAMESPACE, "web"])
    assert [(each.replica_id, each.not_ready) for each in found] == [(first, True), (second, False)]
    say(fabric, first, ReplicaPhase.FAILED)
    assert len(served(fabric, "web")) == 1


def publish(fabric: Fabric, name: str, *ports: ServicePort) -> list[int] | str:
    """The node ports in effect, or the refusal."""
    spec = with_defaults(ServiceSpec(workload="web", ports=ports))
    result = fabric.apply(PutService(Metadata(name, NAMESPACE), spec, network=NETWORK)).result
    if not result.accepted:
        return result.message
    return [port.node_port for port in fabric.state.table(Service)[NAMESPACE, name].ports]


def test_automatic_node_ports_are_allocated_once_and_kept(fabric: Fabric) -> None:
    http, https = (ServicePort(f"p{port}", port, auto_node_port=True) for port in (80, 443))
    assert publish(fabric, "fixed", ServicePort("", 80, node_port=30_000)) == [30_000]
    assert publish(fabric, "a", http) == [30_001]
    revision = fabric.state.table(Service)[NAMESPACE, "a"].revision
    fabric.apply(DeleteService(NAMESPACE, "fixed"))
    assert publish(fabric, "a", http) == [30_001]
    assert fabric.state.table(Service)[NAMESPACE, "a"].revision == revision
    assert publish(fabric, "b", http) == [30_000]
    assert publish(fabric, "a", https, ServicePort("plain", 81), http) == [30_002, 0, 30_001]
    assert "belongs to service" in publish(fabric, "c", ServicePort("", 80, node_port=30_002))
    containers = (dataclasses.replace(service().containers[0], ports=(ContainerPort("", 80, host_port=30_002),)),)
    hosted = PutWorkload(Metadata("host", NAMESPACE), dataclasses.replace(service(), containers=containers))
    assert fabric.apply(hosted).result.reason == "HostPortInUse"


def test_a_preferred_node_port_is_used_if_it_is_free(fabric: Fabric) -> None:
    balancer = ServicePort("", 80, node_port=80, auto_node_port=True)
    assert (publish(fabric, "a", balancer), publish(fabric, "b", balancer)) == ([80], [30_000])
    assert publish(fabric, "b", dataclasses.replace(balancer, node_port=81)) == [81]


def test_services_share_a_node_port_on_different_addresses(fabric: Fabric) -> None:
    def on(name: str, address: str) -> list[int] | str:
        return publish(fabric, name, ServicePort("", 80, node_port=8080, node_address=address))

    assert [on("a", "127.0.0.1"), on("b", "192.0.2.1"), on("c", "::")] == [[8080]] * 3
    for address in ("", "0.0.0.0", "127.0.0.1"):
        assert on("d", address) == f"port 8080/TCP of the nodes belongs to service {NAMESPACE}/a"
    entry = entry_of(fabric.state, fabric.state.table(Service)[NAMESPACE, "a"])
    assert entry.ports[0].node_port == 0, "an older agent would open it on every address"
    assert list(entry.node_ports()) == [8080]
