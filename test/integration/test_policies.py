"""Policies through the API of a real coordinator: denials, audit reports and admissions."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import grpc.aio
import pytest

from cloudless.api.v1 import control_pb2, control_pb2_grpc, policy_pb2, policy_pb2_grpc, spec_pb2
from cloudless.coordinator.access.core.policy.defaults import default_policies
from cloudless.coordinator.access.policies.state import PutPolicy
from cloudless.coordinator.core.commands import PutWorkload
from cloudless.core.model import Role
from cloudless.core.policy import (
    Admission,
    ImageCondition,
    Policy,
    PolicyEffect,
    PolicyRule,
    PolicySpec,
)
from cloudless.core.spec import Metadata
from cloudless.errors import CloudlessError, Conflict
from cloudless.identity.channel import REQUEST_ID_METADATA, error_from_rpc
from cloudless.testing.coordinator import (
    RunningCoordinator,
    failure_of,
    running_coordinator,
    running_coordinators,
)
from cloudless.testing.fakes.fabric_model import service

IMAGE = "docker.io/library/web:1"


@pytest.fixture
async def c(tmp_path: Path) -> AsyncIterator[RunningCoordinator]:
    async with running_coordinator(tmp_path) as running:
        yield running


@pytest.fixture
async def channel(c: RunningCoordinator) -> AsyncIterator[grpc.aio.Channel]:
    async with c.channel() as opened:
        yield opened


@pytest.fixture
def workloads(channel: grpc.aio.Channel) -> Any:
    return control_pb2_grpc.WorkloadServiceStub(channel)


@pytest.fixture
def policies(channel: grpc.aio.Channel) -> Any:
    return policy_pb2_grpc.PolicyServiceStub(channel)


def put(name: str, *rules: policy_pb2.PolicyRule, namespace: str = "", **spec: Any) -> policy_pb2.PutPolicyRequest:
    request = policy_pb2.PutPolicyRequest(spec=policy_pb2.PolicySpec(rules=rules, **spec))
    request.metadata.name, request.metadata.namespace = name, namespace
    return request


def rule(name: str = "r", effect: str = "DENY", **condition: Any) -> policy_pb2.PolicyRule:
    return policy_pb2.PolicyRule(name=name, effect=f"POLICY_EFFECT_{effect}", **condition)


def images(*references: str) -> dict[str, Any]:
    return {"images": policy_pb2.ImageCondition(references=references)}


def create(name: str = "web", *, image: str = IMAGE, replicas: int = 1, namespace: str = "") -> Any:
    request = control_pb2.CreateWorkloadRequest()
    request.metadata.name, request.metadata.namespace = name, namespace
    request.spec.replicas = replicas
    request.spec.containers.add(name="main", image=image)
    return request


def update(*args: Any, **fields: Any) -> Any:
    made = create(*args, **fields)
    return control_pb2.UpdateWorkloadRequest(metadata=made.metadata, spec=made.spec)


def denied(error: CloudlessError) -> str:
    assert (error.code, error.reason) == ("permission_denied", "PolicyDenied"), error
    assert error.remedy
    return error.message


async def events(channel: grpc.aio.Channel, kind: str) -> list[Any]:
    answer = await control_pb2_grpc.EventServiceStub(channel).ListEvents(
        control_pb2.ListEventsRequest(all_namespaces=True, limit=5000)
    )
    return [event for event in answer.events if event.type == kind]


async def test_a_new_fabric_has_the_default_policies_and_an_ordinary_workload_passes(
    c: RunningCoordinator, workloads: Any, policies: Any
) -> None:
    listed = await policies.ListPolicies(policy_pb2.ListPoliciesRequest())
    assert [p.metadata.name for p in listed.policies] == sorted(p.metadata.name for p in default_policies())
    await workloads.CreateWorkload(create())
    dangerous = create("bpf")
    dangerous.spec.containers[0].security_context.capabilities.add.extend(["CHOWN", "BPF"])
    message = denied(await failure_of(workloads.CreateWorkload(dangerous)))
    assert "policy deny-dangerous-capabilities, rule capabilities" in message
    assert "spec.containers[0].securityContext.capabilities.add[1]" in message
    assert ("default", "bpf") not in c.state.workloads


async def test_coordinator_restart_keeps_administrator_policy_changes(tmp_path: Path) -> None:
    async with running_coordinator(tmp_path) as c, c.channel() as channel:
        stub = policy_pb2_grpc.PolicyServiceStub(channel)
        await stub.DeletePolicy(policy_pb2.DeletePolicyRequest(name="require-limits"))
        revision = c.state.epoch(Policy)
    async with running_coordinator(tmp_path) as c:
        assert len(c.state.table(Policy)) == len(default_policies()) - 1
        assert c.state.epoch(Policy) == revision


async def test_create_read_update_delete_with_revisions_and_events(
    c: RunningCoordinator, channel: grpc.aio.Channel, policies: Any
) -> None:
    request = put("team", rule(**images("ghcr.io/*")), namespace="shop")
    request.dry_run = True
    tried = await policies.PutPolicy(request)
    request.dry_run = False
    assert (tried.changed, tried.policy.revision) == ("created", 0)
    made = await policies.PutPolicy(request)
    assert (made.changed, made.policy.revision) == ("created", c.state.epoch(Policy))
    assert (await policies.PutPolicy(request)).changed == "unchanged"
    request.expected_revision = made.policy.revision + 1
    assert (await failure_of(policies.PutPolicy(request))).reason == "RevisionMismatch"
    request.expected_revision = made.policy.revision
    request.spec.description = "changed"
    assert (await policies.PutPolicy(request)).changed == "updated"
    got = await policies.GetPolicy(policy_pb2.GetPolicyRequest(namespace="shop", name="team"))
    assert (got.policy.spec.rules, got.policy.spec.description) == (request.spec.rules, "changed")
    assert (await failure_of(policies.GetPolicy(policy_pb2.GetPolicyRequest(name="team")))).code == "not_found"
    mine = await policies.ListPolicies(policy_pb2.ListPoliciesRequest(namespace="shop"))
    assert "team" in [p.metadata.name for p in mine.policies]
    others = await policies.ListPolicies(policy_pb2.ListPoliciesRequest(namespace="other"))
    assert "team" not in [p.metadata.name for p in others.policies]
    await policies.DeletePolicy(policy_pb2.DeletePolicyRequest(namespace="shop", name="team"))
    gone = await failure_of(policies.DeletePolicy(policy_pb2.DeletePolicyRequest(namespace="shop", name="team")))
    assert gone.reason == "PolicyNotFound"
    for word in ("created", "updated", "deleted"):
        assert [e.resource for e in await events(channel, f"security.policy_{word}")][-1:] == ["policy/shop/team"]


@pytest.mark.parametrize(
    ("request_", "path"),
    [
        (put("p"), "spec.rules"),
        (put("p", rule()), "spec.rules[0]"),
        (put("p", rule(cel="spec.replicas >")), "spec.rules[0].cel"),
        (put("p", rule(cel="nothing > 1")), "spec.rules[0].cel"),
        (put("p", rule(cel="[1].all(a, spec == spec)")), "spec.rules[0].cel"),
        (put("p", rule(cel="spec.replicas > 1"), namespace="shop"), "spec.rules[0].cel"),
        (put("p", rule(egress=policy_pb2.EgressCondition(destinations=["10.0.0.0/33"]))), "destinations[0]"),
        (put("p", rule(capabilities=policy_pb2.CapabilityCondition(add=["SYS_ADMN"]))), "capabilities.add[0]"),
        (put("p", rule(resources=policy_pb2.ResourceCondition())), "spec.rules[0].resources"),
        (put("p", rule(cel="true", privileged=policy_pb2.PrivilegedCondition())), "spec.rules[0]"),
        (put("P!", rule(**images("*"))), "metadata.name"),
        (put("p", rule(**images("*")), priority=1001), "spec.priority"),
        (put("p", rule(effect="UNSPECIFIED", **images("*"))), "spec.rules[0].effect"),
    ],
)
async def test_invalid_policy_is_refused_with_its_location(policies: Any, request_: Any, path: str) -> None:
    error = await failure_of(policies.PutPolicy(request_))
    assert (error.code, error.reason) == ("invalid_argument", "InvalidSpec")
    assert path in error.message


async def test_unknown_policy_fields_are_refused_and_not_dropped(policies: Any) -> None:
    request = put("p", rule(**images("*")))
    data = request.spec.rules[0].SerializeToString() + b"\xf2\x3f\x02\x08\x01"  # a condition of a later version
    request.spec.rules[0].ParseFromString(data)
    error = await failure_of(policies.PutPolicy(request))
    assert "does not support" in error.message


async def test_every_kind_of_write_goes_through_admission(
    c: RunningCoordinator, channel: grpc.aio.Channel, workloads: Any, policies: Any
) -> None:
    await workloads.CreateWorkload(create(image="ghcr.io/acme/web:1"))
    await workloads.UpdateWorkload(update(image=IMAGE))
    await policies.PutPolicy(
        put("registry", rule("images", **images("ghcr.io/*")), rule("few", cel="spec.replicas > 3"), priority=7)
    )
    first = denied(await failure_of(workloads.CreateWorkload(create("two", image="ghcr.io/acme/web:1"))))
    assert first.startswith("workload default/two is denied by policy registry, rule images: spec.containers[0].image")
    denied(await failure_of(workloads.UpdateWorkload(update(image="ghcr.io/acme/web:2"))))
    await workloads.UpdateWorkload(update(image="docker.io/library/web:2"))
    message = denied(
        await failure_of(workloads.ScaleWorkload(control_pb2.ScaleWorkloadRequest(name="web", replicas=4)))
    )
    assert "rule few" in message
    await workloads.ScaleWorkload(control_pb2.ScaleWorkloadRequest(name="web", replicas=3))
    undo = control_pb2.ControlRolloutRequest(name="web", action="ROLLOUT_ACTION_UNDO", to_generation=1)
    assert "ghcr.io/acme/web:1" in denied(await failure_of(workloads.ControlRollout(undo)))
    undo.to_generation = 2
    await workloads.ControlRollout(undo)
    batch = control_pb2.ApplyWorkloadsRequest()
    for name, image in (("good", IMAGE), ("bad", "ghcr.io/x:1")):
        made = create(name, image=image)
        batch.workloads.add(metadata=made.metadata, spec=made.spec)
    for dry_run in (True, False):
        batch.dry_run = dry_run
        outcomes = (await workloads.ApplyWorkloads(batch)).outcomes
        assert [(o.changed, o.error_code, o.error_reason) for o in outcomes] == [
            ("created", "", ""),
            ("", "permission_denied", "PolicyDenied"),
        ]
    plan = control_pb2.PlanWorkloadsRequest(workloads=batch.workloads)
    denied(await failure_of(control_pb2_grpc.PlanningServiceStub(channel).PlanWorkloads(plan)))
    refused = {e.resource for e in await events(channel, "security.policy_violation")}
    assert refused >= {"workload/default/two", "workload/default/web", "workload/default/bad"}


async def test_audit_policies_report_and_admit(channel: grpc.aio.Channel, workloads: Any, policies: Any) -> None:
    pinned = policy_pb2.ImageCondition(require_digest=True)
    await policies.PutPolicy(put("pin", rule("pinned", "AUDIT", images=pinned)))
    await workloads.CreateWorkload(create())
    (event,) = await events(channel, "security.policy_audit")
    assert event.resource == "workload/default/web"
    assert dict(event.metadata) == {"policy": "pin", "rule": "pinned", "field": "spec.containers[0].image"}


async def test_denied_workload_keeps_running_without_new_replicas(
    c: RunningCoordinator, workloads: Any, policies: Any
) -> None:
    await workloads.CreateWorkload(create(replicas=2))
    await policies.PutPolicy(put("none", rule("all", **images("*"))))
    restart = await failure_of(workloads.RestartWorkload(control_pb2.RestartWorkloadRequest(name="web")))
    denied(restart)
    await workloads.ScaleWorkload(control_pb2.ScaleWorkloadRequest(name="web", replicas=1))

    async def explained(text: str) -> None:
        async with asyncio.timeout(60):
            # watch first, so that no change falls between the check and the wait
            with contextlib.closing(c.store.watch()) as changes:
                while True:
                    found = (await workloads.GetWorkload(control_pb2.GetWorkloadRequest(name="web"))).workload
                    if text in found.status.message:
                        return
                    await anext(changes)

    replicas = (await workloads.ListReplicas(control_pb2.ListReplicasRequest())).replicas
    if not any("denied" in r.placement.summary for r in replicas):
        await explained("denied by policy none, rule all: spec.containers[0].image")
    await policies.DeletePolicy(policy_pb2.DeletePolicyRequest(name="none"))
    await explained("no node fits")


async def test_policy_added_between_decision_and_write_is_enforced(c: RunningCoordinator) -> None:
    before = c.state.epoch(Policy)
    deny = PolicySpec(rules=(PolicyRule("r", PolicyEffect.DENY, images=ImageCondition(("*",))),))
    await c.store.propose(PutPolicy(Metadata("late"), deny), actor="user/admin")
    stale = PutWorkload(Metadata("web", "default"), service(), admission=Admission(before))
    with pytest.raises(Conflict) as refusal:
        await c.store.propose(stale, actor="user/alice")
    assert refusal.value.reason == "DecidedBefore"


async def test_no_write_racing_a_policy_bypasses_it(c: RunningCoordinator, workloads: Any, policies: Any) -> None:
    async def policy() -> int:
        return int((await policies.PutPolicy(put("late", rule(**images("*"))))).policy.revision)

    async def write(number: int) -> int:
        try:
            made = await workloads.CreateWorkload(create(f"w{number}"))
        except grpc.aio.AioRpcError:
            return 0
        return int(made.workload.created_at_ms and c.state.workloads["default", f"w{number}"].revision)

    results = await asyncio.gather(*(write(n) for n in range(20)), policy(), *(write(n) for n in range(20, 40)))
    put_at = results[20]
    assert all(revision < put_at for at, revision in enumerate(results) if at != 20)


async def test_a_retry_gets_the_first_result_although_policies_changed(
    c: RunningCoordinator, workloads: Any, policies: Any
) -> None:
    metadata = ((REQUEST_ID_METADATA, "once"),)
    await workloads.CreateWorkload(create(), metadata=metadata)
    await policies.PutPolicy(put("none", rule(**images("*"))))
    await workloads.CreateWorkload(create(), metadata=metadata)
    denied(await failure_of(workloads.CreateWorkload(create("other"))))


async def test_policy_read_and_write_permissions(c: RunningCoordinator) -> None:
    operator = await c.user("olga", (Role.OPERATOR, "shop"))
    local = await c.user("anna", (Role.ADMIN, "shop"))
    async with c.channel(operator) as of_operator, c.channel(local) as of_admin:
        olga, anna = (policy_pb2_grpc.PolicyServiceStub(each) for each in (of_operator, of_admin))
        here, everywhere = put("p", rule(**images("x*")), namespace="shop"), put("p", rule(**images("x*")))
        for stub, request in ((olga, here), (olga, everywhere), (anna, everywhere)):
            assert (await failure_of(stub.PutPolicy(request))).reason == "RoleRequired"
        await anna.PutPolicy(here)
        shown = await olga.ListPolicies(policy_pb2.ListPoliciesRequest(namespace="shop"))
        assert [p.metadata.name for p in shown.policies][-1:] == ["p"]
        await olga.GetPolicy(policy_pb2.GetPolicyRequest(name="require-limits"))
        for namespace in ("", "other"):
            request = policy_pb2.DeletePolicyRequest(name="require-limits", namespace=namespace)
            assert (await failure_of(anna.DeletePolicy(request))).reason == "RoleRequired"
        listing = policy_pb2.ListPoliciesRequest(namespace="other")
        assert (await failure_of(olga.ListPolicies(listing))).reason == "RoleRequired"


async def test_a_namespace_narrows_what_the_fabric_allows_and_never_widens_it(
    c: RunningCoordinator, workloads: Any, policies: Any
) -> None:
    def hosts(*names: str) -> dict[str, Any]:
        return {"registries": policy_pb2.RegistryCondition(hosts=names)}

    await policies.PutPolicy(put("fabric", rule("corp", "ALLOW", **hosts("docker.io", "corp.example"))))
    await policies.PutPolicy(put("own", rule("more", "ALLOW", **hosts("docker.io", "evil.example")), namespace="shop"))
    await workloads.CreateWorkload(create(namespace="shop"))
    for image in ("evil.example/x:1", "corp.example/x:1"):
        denied(await failure_of(workloads.CreateWorkload(create("b", image=image, namespace="shop"))))
    await workloads.CreateWorkload(create("c", image="corp.example/x:1", namespace="other"))


async def test_policies_can_be_dry_run(c: RunningCoordinator, policies: Any) -> None:
    spec = spec_pb2.WorkloadSpec(replicas=9)
    spec.containers.add(name="main", image=IMAGE)
    # policies also evaluate specs that current validation rejects
    spec.containers[0].security_context.privileged = True
    request = policy_pb2.TestPoliciesRequest()
    request.workloads.add(metadata=spec_pb2.Metadata(name="web"), spec=spec)
    (verdict,) = (await policies.TestPolicies(request)).verdicts
    assert [(f.policy, f.field) for f in verdict.denials] == [
        ("deny-privileged", "spec.containers[0].securityContext.privileged")
    ]
    given = put("mine", rule("few", cel="spec.replicas > 5 && actor.name == 'user/bob'"), priority=500)
    request.policies.add(metadata=given.metadata, spec=given.spec)
    answer = await policies.TestPolicies(request)
    assert (len(answer.verdicts[0].denials), answer.policies) == (1, len(default_policies()) + 1)
    request.actor = "user/bob"
    assert [f.policy for f in (await policies.TestPolicies(request)).verdicts[0].denials] == ["mine", "deny-privileged"]
    request.only_given = True
    assert [f.policy for f in (await policies.TestPolicies(request)).verdicts[0].denials] == ["mine"]
    assert "mine" not in {name for _, name in c.state.table(Policy)}
    olga = await c.user("olga", (Role.OPERATOR, "default"))
    async with c.channel(olga) as channel:
        stub = policy_pb2_grpc.PolicyServiceStub(channel)
        assert (await failure_of(stub.TestPolicies(request))).reason == "RoleRequired"
        del request.policies[:]
        assert (await failure_of(stub.TestPolicies(request))).reason == "RoleRequired", "for bob"
        request.actor, request.only_given = "", False
        assert not (await stub.TestPolicies(request)).verdicts[0].allowed


async def test_a_policy_put_through_one_coordinator_holds_for_writes_through_all(tmp_path: Path) -> None:
    async with running_coordinators(tmp_path, 3) as cluster, contextlib.AsyncExitStack() as stack:
        names = sorted(cluster.members)
        admin = (await cluster.leader()).admin
        channels = [await stack.enter_async_context(cluster.members[name].channel(admin)) for name in names]
        accepted: list[tuple[str, int]] = []
        refused: list[str] = []
        some = asyncio.Event()

        async def writes(channel: grpc.aio.Channel, label: str) -> None:
            stub = control_pb2_grpc.WorkloadServiceStub(channel)
            for number in range(30):
                try:
                    made = await stub.CreateWorkload(create(f"{label}-{number}", replicas=0))
                except grpc.aio.AioRpcError as error:
                    refused.append(error_from_rpc(error).reason)
                    return
                accepted.append((made.workload.metadata.name, made.workload.revision))
                if len(accepted) == 5:
                    some.set()

        async def policy() -> int:
            await some.wait()
            answer = await policy_pb2_grpc.PolicyServiceStub(channels[1]).PutPolicy(put("late", rule(**images("*"))))
            return int(answer.policy.revision)

        put_at, *_ = await asyncio.gather(policy(), *(writes(c, n) for c, n in zip(channels, names, strict=True)))
        assert set(refused) <= {"PolicyDenied"}
        assert all(revision < put_at for _, revision in accepted)
        for channel in channels:
            error = await failure_of(control_pb2_grpc.WorkloadServiceStub(channel).CreateWorkload(create("after")))
            assert "policy late" in denied(error)
