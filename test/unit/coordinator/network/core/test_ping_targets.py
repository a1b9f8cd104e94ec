"""The target of a connection to a service or a replica."""

import pytest

from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.core import ping_targets
from cloudless.core.model import Replica, ReplicaStatus, WorkloadRecord
from cloudless.core.service import Service, ServicePort, ServiceSpec
from cloudless.core.spec import Container, ContainerPort, Metadata, Protocol, WorkloadSpec
from cloudless.errors import FailedPrecondition

DNS, HTTP = ServicePort(port=53, protocol=Protocol.UDP), ServicePort(port=80)


def service(*ports, address="10.192.0.7"):
    return Service(Metadata("web", "default"), ServiceSpec(ports=ports), virtual_ip=address)


def replica(address, *ports):
    spec = WorkloadSpec(containers=(Container("side", "i"), Container("main", "i", ports=ports)))
    state = State.empty("fabric.example").with_workload(WorkloadRecord(Metadata("web", "default"), spec, generation=1))
    found = Replica(
        id="web-1", namespace="default", workload="web", generation=1, status=ReplicaStatus(address=address)
    )
    return state, found


def test_the_first_tcp_port_unless_another_is_named():
    found = ping_targets.of_service(service(DNS, HTTP))
    assert (found.name, found.address, found.port) == ("service default/web", "10.192.0.7", 80)
    assert ping_targets.of_service(service(DNS, HTTP, ServicePort(port=8080)), 8080).port == 8080
    ports = (ContainerPort("dns", 53, protocol=Protocol.UDP), ContainerPort("http", 8080))
    found = ping_targets.of_replica(*replica("10.160.0.9", *ports))
    assert (found.name, found.address, found.port) == ("replica default/web-1", "10.160.0.9", 8080)


@pytest.mark.parametrize(
    ("tried", "reason"),
    [
        (lambda: ping_targets.of_service(service(HTTP, address="")), "NoAddress"),
        (lambda: ping_targets.of_service(service(DNS)), "NoPort"),
        (lambda: ping_targets.of_service(service(HTTP), 22), "NoPort"),
        (lambda: ping_targets.of_replica(*replica("")), "NoAddress"),
        (lambda: ping_targets.of_replica(*replica("10.160.0.9")), "NoPort"),
    ],
)
def test_unusable_target_is_refused_with_reason_and_remedy(tried, reason):
    with pytest.raises(FailedPrecondition) as refused:
        tried()
    assert refused.value.reason == reason
    assert refused.value.remedy
