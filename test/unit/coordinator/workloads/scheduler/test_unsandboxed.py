"""Which workloads are placed on a node that runs images only under proot."""

import pytest

from cloudless.coordinator.access.core.policy.placement import policies_of
from cloudless.coordinator.access.policies.state import PutPolicy
from cloudless.coordinator.workloads.core.assignments import assignments_for
from cloudless.coordinator.workloads.core.scheduler import Weights, place
from cloudless.core import spec as s
from cloudless.core.model import Feature, RuntimeInfo, WorkloadRecord
from cloudless.core.policy import PolicyEffect, PolicyRule, PolicySpec, SecurityContextCondition
from cloudless.core.replacing import replace
from cloudless.core.unsandboxed import OWNER_REFUSES
from cloudless.testing.fakes.fabric_model import NAMESPACE, START_MS, Fabric, device, service

YES, NO = s.SecurityContext(allow_unsandboxed=True), s.SecurityContext(allow_unsandboxed=False)
PROOT = RuntimeInfo("proot", "5.1.0", True)
ALLOWING = PolicySpec(allow_unsandboxed=True)
FILES = (s.Volume("files", config_map=s.ConfigMapVolume("site")),)


def phone(proot=PROOT, features=("proot.ports", "process.volumes")):
    fabric, runtimes = Fabric(), (RuntimeInfo("process", "1", True), proot)
    fabric.join("phone", info=replace(device(), runtimes=runtimes, features=tuple(Feature(f, True) for f in features)))
    return fabric


def spec(context=None, *, volumes=(), **container):
    made = service()
    containers = (replace(made.containers[0], **container),)
    return replace(made, security_context=context, volumes=volumes, containers=containers)


def refusal(fabric, wanted):
    record = WorkloadRecord(s.Metadata("web", NAMESPACE), wanted, 1)
    (decision,) = place(fabric.state, record, 1, weights=Weights(), usage={}, now_ms=START_MS)
    return "" if decision.node_id else decision.rejections[0].reason


@pytest.mark.parametrize(
    ("wanted", "why"),
    [
        (spec(YES), ""),
        (spec(YES, volumes=FILES, ports=(s.ContainerPort("http", 80),)), ""),
        (spec(process=("/bin/true",), volumes=FILES), ""),
        (spec(), "set securityContext.allowUnsandboxed"),
        (spec(YES, security_context=NO), "set securityContext.allowUnsandboxed"),
        (spec(YES, ports=(s.ContainerPort("http", 80, host_port=8080),)), "proot cannot provide hostPort"),
        (spec(replace(YES, seccomp_profile=s.SecurityProfile("RuntimeDefault"))), "cannot provide a seccomp"),
        (spec(replace(YES, read_only_root_filesystem=True)), "proot.read-only is not available"),
        (replace(spec(YES), egress=s.Egress()), "cannot provide egress rules"),
    ],
)
def test_a_workload_must_allow_it_and_need_nothing_that_it_lacks(wanted, why):
    found = refusal(phone(), wanted)
    assert (why in found, bool(found)) == (True, bool(why)), found


def test_the_owner_must_agree_and_a_server_needs_ports():
    assert OWNER_REFUSES in refusal(phone(RuntimeInfo("proot", "", False, OWNER_REFUSES)), spec(YES))
    assert "proot.ports" in refusal(phone(features=()), spec(YES, ports=(s.ContainerPort("http", 80),)))


def test_a_policy_allows_it_for_its_namespace_unless_the_workload_declines():
    fabric = phone()
    fabric.put("web", spec())
    fabric.apply(PutPolicy(s.Metadata("phones", "other"), ALLOWING))
    assert refusal(fabric, spec())
    fabric.apply(PutPolicy(s.Metadata("phones", NAMESPACE), ALLOWING))
    assert (refusal(fabric, spec()), bool(refusal(fabric, spec(NO)))) == ("", True)
    fabric.settle()
    assert [each.unsandboxed for each in assignments_for(fabric.state, "phone")] == [True]


@pytest.mark.parametrize("demand", [{"runtime_classes": ("runc",)}, {"seccomp_types": ("RuntimeDefault",)}])
def test_it_is_no_way_around_a_policy_that_requires_a_sandbox(demand):
    fabric = phone()
    rule = PolicyRule("sandbox", PolicyEffect.DENY, security_context=SecurityContextCondition(**demand))
    fabric.apply(PutPolicy(s.Metadata("sandbox"), PolicySpec(rules=(rule,))))
    fabric.apply(PutPolicy(s.Metadata("phones", NAMESPACE), ALLOWING))
    metadata, policies = s.Metadata("web", NAMESPACE), policies_of(fabric.state)
    assert [policies.evaluate(metadata, each, actor=None).allowed for each in (spec(), spec(YES))] == [True, False]
    assert "allowUnsandboxed" in refusal(fabric, spec())
