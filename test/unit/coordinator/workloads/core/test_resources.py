import pytest

from cloudless.coordinator.workloads.core.records import resources
from cloudless.core.spec import (
    Container,
    ContainerPort,
    Protocol,
    ResourceAmounts,
    Resources,
    Rollout,
    WorkloadSpec,
)
from cloudless.testing.fakes.fabric_model import service


@pytest.mark.parametrize(
    ("wanted", "capacity", "over"),
    [
        (ResourceAmounts(100, 100), ResourceAmounts(100, 100), ()),
        (ResourceAmounts(101, 100), ResourceAmounts(100, 100), ("cpu_millis",)),
        (ResourceAmounts(1, 1), ResourceAmounts(), ("cpu_millis", "memory_bytes")),
        (ResourceAmounts(), ResourceAmounts(), ()),
        (ResourceAmounts(storage_bytes=9, egress_bps=9, pids=9), ResourceAmounts(), ()),  # an unset amount is unlimited
        (ResourceAmounts(storage_bytes=9, pids=9), ResourceAmounts(storage_bytes=8, pids=9), ("storage_bytes",)),
    ],
)
def test_exceeded(wanted, capacity, over):
    assert resources.exceeded(wanted, capacity) == over


def test_a_fragment_sums_requests_and_falls_back_to_limits():
    spec = WorkloadSpec(
        containers=(
            Container("a", resources=Resources(ResourceAmounts(100, 10, pids=5), ResourceAmounts(900, 90, pids=50))),
            Container("b", resources=Resources(limits=ResourceAmounts(200, 20, 7, 3, pids=50))),
        )
    )
    assert resources.fragment_of(spec) == ResourceAmounts(300, 30, 7, 3, pids=5)


def test_sums_saturate_at_the_largest_log_integer():
    huge = ResourceAmounts(2**63 - 1, 1)
    assert resources.plus(huge, huge) == ResourceAmounts(2**63 - 1, 2)
    assert resources.minus(resources.plus(huge, huge), huge) is None


def test_template_omits_fields_that_replicas_do_not_run():
    spec = service(replicas=3)
    assert resources.template_of(spec) == resources.template_of(service(replicas=5, rollout=Rollout(max_surge=4)))
    assert resources.template_of(spec) != resources.template_of(service(replicas=3, image="web:2"))
    assert resources.template_of(spec) != resources.template_of(service(replicas=3, cpu_millis=101))


def test_host_ports():
    ports = (
        ContainerPort("a", 80, Protocol.TCP, 8080),
        ContainerPort("b", 53, Protocol.UDP),
        ContainerPort("c", 1, None, 9),
    )
    spec = WorkloadSpec(containers=(Container("a", ports=ports),))
    assert resources.host_ports_of(spec) == {(8080, "TCP"), (9, "TCP")}
