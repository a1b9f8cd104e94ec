"""Serves PolicyService, which writes and reads policies, and tests workloads against them."""

import asyncio
from collections.abc import Iterable
from functools import partial
from typing import TYPE_CHECKING, Final

from google.protobuf.unknown_fields import UnknownFieldSet

from cloudless.aio import work_pool
from cloudless.api.v1 import policy_pb2 as pb
from cloudless.api.v1 import types_pb2
from cloudless.api.v1.convert import from_proto, to_proto
from cloudless.coordinator.access.core.policy.evaluation import PolicySet
from cloudless.coordinator.access.core.policy.grants import with_grants
from cloudless.coordinator.access.core.policy.placement import policies_of
from cloudless.coordinator.access.core.policy.rules import policy_violations
from cloudless.coordinator.access.core.policy.signing import signatures_of
from cloudless.coordinator.access.core.rbac import EVERYWHERE, highest
from cloudless.coordinator.access.policies.state import TABLE, DeletePolicy, PutPolicy
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.access import (
    administer,
    in_filter,
    in_workloads,
    view,
    view_visible,
)
from cloudless.coordinator.rpc.backend import BaseHandlers, refuse_violations, required
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import READ, WRITE, Method, Servicer
from cloudless.coordinator.rpc.records import listing
from cloudless.coordinator.rpc.records.collection import Collection
from cloudless.coordinator.rpc.request_reading import check_parts, expected_revision, read
from cloudless.coordinator.rpc.services.workload.admission import role_in
from cloudless.core.model import Role
from cloudless.core.policy import Policy, PolicySpec
from cloudless.core.rules import defaults
from cloudless.core.rules.validation import validate
from cloudless.core.spec import Metadata, WorkloadSpec
from cloudless.core.syntax.labels import NAME_LENGTH_MAX, is_dns_label
from cloudless.core.violations import Violation
from cloudless.errors import InvalidArgument, NotFound, PermissionDenied

if TYPE_CHECKING:
    from google.protobuf.message import Message

POLICY_BYTES_MAX: Final = 64 * 2**10
TESTED_MAX: Final = 100  # most workloads, and most policies, in one test
_POLICIES: Final = Collection.of(TABLE)


class Policies(BaseHandlers):
    async def PutPolicy(self, request: pb.PutPolicyRequest, context: object) -> pb.PutPolicyResponse:
        metadata, spec = await read(request, _policy)
        key = (metadata.namespace, metadata.name)
        expected = expected_revision(request)
        if request.dry_run:
            before = self._backend.state.table(Policy).get(key)
            same = before is not None and (before.metadata, before.spec) == (metadata, spec)
            changed = "created" if before is None else "unchanged" if same else "updated"
            shown = before if before is not None and same else Policy(metadata, spec)
            return pb.PutPolicyResponse(policy=_to_proto(shown), changed=changed)
        result = await self._backend.write(PutPolicy(metadata, spec, expected))
        stored = self._backend.state.table(Policy).get(key) or Policy(metadata, spec, revision=result.revision)
        return pb.PutPolicyResponse(policy=_to_proto(stored), changed=result.changed)

    async def GetPolicy(self, request: pb.GetPolicyRequest, context: object) -> pb.GetPolicyResponse:
        policy = _find(self._backend.state, request.namespace, required(request.name, "name"))
        return pb.GetPolicyResponse(policy=_to_proto(policy))

    async def ListPolicies(self, request: pb.ListPoliciesRequest, context: object) -> pb.ListPoliciesResponse:
        snapshot, query = self._backend.store.snapshot, listing.query(current(), request, role=Role.VIEWER)
        page = listing.page(_POLICIES, snapshot, query, request, _to_proto)
        return pb.ListPoliciesResponse(
            policies=page.items, next_page_token=page.next_page_token, revision=page.revision
        )

    async def DeletePolicy(self, request: pb.DeletePolicyRequest, context: object) -> pb.DeletePolicyResponse:
        """Deletes the policy if it has the expected revision, or raises NotFound."""
        if not self._backend.remembers():  # on a retry, the first attempt has already deleted it
            _find(self._backend.state, request.namespace, required(request.name, "name"))
        expected = expected_revision(request)
        await self._backend.write(DeletePolicy(request.namespace, request.name, expected))
        return pb.DeletePolicyResponse()

    async def TestPolicies(self, request: pb.TestPoliciesRequest, context: object) -> pb.TestPoliciesResponse:
        """Evaluates workloads against the stored and the given policies, and stores nothing."""
        for what, items in (("workloads", request.workloads), ("policies", request.policies)):
            if len(items) > TESTED_MAX:
                raise InvalidArgument(f"{len(items)} {what} in one test; at most {TESTED_MAX}", reason="BatchTooLarge")
        state, caller = self._backend.state, current().caller
        run_in_pool = partial(work_pool.run, caller.share, size_bytes=request.ByteSize())
        await run_in_pool(check_parts, request)
        given: dict[tuple[str, str], Policy] = {}
        for number, message in enumerate(request.policies):
            metadata, spec = await read(message, _policy, f"policies[{number}].")
            if not caller.may(Role.ADMIN, metadata.namespace or EVERYWHERE):
                raise _not_an_admin(caller.actor, metadata)
            given[metadata.namespace, metadata.name] = Policy(metadata, spec)
            await asyncio.sleep(0)
        asked = policies_of(state)
        if given or request.only_given:
            stored = {} if request.only_given else dict(state.table(Policy))
            asked = await run_in_pool(PolicySet, (stored | given).values())
        workloads = [await read(message, _workload, f"workloads[{n}].") for n, message in enumerate(request.workloads)]
        asking = [(metadata, spec, *self._actor(request.actor, metadata)) for metadata, spec in workloads]
        verdicts = await run_in_pool(_verdicts, state, asked, asking)
        return pb.TestPoliciesResponse(verdicts=verdicts, policies=len(asked))

    def _actor(self, asked: str, metadata: Metadata) -> tuple[str, str]:
        """Returns the actor to test the workload for, and its role in the namespace. Raises PermissionDenied for an
        actor other than the caller, unless the caller is a fabric administrator."""
        caller = current().caller
        if asked in ("", caller.actor):
            return caller.actor, role_in(caller, metadata.namespace)
        if not caller.may(Role.ADMIN, EVERYWHERE):
            raise PermissionDenied(
                f"{caller.actor} cannot test on behalf of another actor",
                reason="RoleRequired",
                remedy="ask an administrator, or leave the actor out",
            )
        user = self._backend.state.users.get(asked.removeprefix("user/"))
        role = None if user is None or user.revoked else highest(user.bindings, metadata.namespace)
        return asked[:200], "" if role is None else str(role)


def _verdicts(
    state: State, policies: PolicySet, asking: list[tuple[Metadata, WorkloadSpec, str, str]]
) -> list[pb.PolicyVerdict]:
    """Evaluates the policies and host grants for each (metadata, spec, actor, role), and returns the verdicts."""
    verdicts = []
    for metadata, spec, actor, role in asking:
        decision = with_grants(state, metadata, spec, policies.evaluate(metadata, spec, actor=actor, role=role))
        verdicts.append(
            pb.PolicyVerdict(
                namespace=metadata.namespace,
                name=metadata.name,
                allowed=decision.allowed,
                denials=[to_proto(finding, pb.PolicyFinding) for finding in decision.denials],
                audits=[to_proto(finding, pb.PolicyFinding) for finding in decision.audits],
                signatures=[
                    to_proto(demand, types_pb2.SignatureDemand) for demand in signatures_of(policies, metadata, spec)
                ],
            )
        )
    return verdicts


def _policy(message: pb.PutPolicyRequest, path: str = "") -> tuple[Metadata, PolicySpec]:
    """Converts and validates a policy. Raises InvalidArgument that lists every violation."""
    metadata, spec = from_proto(message.metadata, Metadata), from_proto(message.spec, PolicySpec)
    violations = list(policy_violations(metadata, spec))
    size_bytes = message.metadata.ByteSize() + message.spec.ByteSize()
    if size_bytes > POLICY_BYTES_MAX:
        remedy = f"use at most {POLICY_BYTES_MAX}; split the policy"
        violations.insert(0, Violation("spec", f"the policy has {size_bytes} bytes", remedy))
    # Reject unknown fields from a newer client: dropping one could remove a denial.
    if _has_unknown_fields(message.spec):
        remedy = "upgrade the coordinators, or remove the unsupported fields"
        violations.append(Violation("spec", "the policy has fields that this version does not support", remedy))
    refuse_violations(
        Violation(f"{path}{violation.path}", violation.message, violation.remedy) for violation in violations
    )
    return metadata, spec


def _has_unknown_fields(message: Message) -> bool:
    """Returns whether the message, or any nested message outside maps, has unknown fields."""
    if len(UnknownFieldSet(message)):
        return True
    for field, value in message.ListFields():
        if field.message_type is None or field.message_type.GetOptions().map_entry:
            continue
        if any(map(_has_unknown_fields, value)) if field.is_repeated else _has_unknown_fields(value):
            return True
    return False


def _workload(message: types_pb2.Workload, path: str) -> tuple[Metadata, WorkloadSpec]:
    """Converts a workload and fills in its defaults. Only violations in its metadata are rejected."""
    metadata, spec = defaults.apply(from_proto(message.metadata, Metadata), from_proto(message.spec, WorkloadSpec))
    found = (violation for violation in validate(metadata, spec) if violation.path.startswith("metadata."))
    refuse_violations(Violation(f"{path}{violation.path}", violation.message, violation.remedy) for violation in found)
    return metadata, spec


def _find(state: State, namespace: str, name: str) -> Policy:
    """Returns the stored policy. Raises NotFound (PolicyNotFound)."""
    found = None
    if is_dns_label(name) and (not namespace or is_dns_label(namespace)):
        found = state.table(Policy).get((namespace, name))
    if found is None:
        where = f"in namespace {namespace[:NAME_LENGTH_MAX]}" if namespace else "among those of the whole fabric"
        raise NotFound(f"policy {name[:NAME_LENGTH_MAX]!r} was not found {where}", reason="PolicyNotFound")
    return found


def _not_an_admin(actor: str, metadata: Metadata) -> PermissionDenied:
    where = f"namespace {metadata.namespace}" if metadata.namespace else "every namespace (*)"
    return PermissionDenied(
        f"{actor} needs role admin in {where} to test policy {metadata.name}",
        reason="RoleRequired",
        remedy="ask an administrator for the role",
    )


def _to_proto(policy: Policy) -> pb.Policy:
    return to_proto(policy, pb.Policy)


def _put_namespaces(request: pb.PutPolicyRequest) -> Iterable[str]:
    """Returns the namespace in which the writer needs its role: all of them for a fabric-wide policy."""
    return (request.metadata.namespace or EVERYWHERE,)


def _delete_namespaces(request: pb.DeletePolicyRequest) -> Iterable[str]:
    """Returns the namespace in which the caller needs its role to delete: all of them for a fabric-wide policy."""
    return (request.namespace or EVERYWHERE,)


def _get_namespaces(request: pb.GetPolicyRequest) -> Iterable[str]:
    """Returns the namespace in which the reader needs a role. Every user may read a fabric-wide policy, because it may
    deny their workloads."""
    return (request.namespace,) if request.namespace else ()


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["PolicyService"],
        Policies,
        (
            Method("PutPolicy", administer(_put_namespaces), WRITE, "PUT /v1/policies/{name}"),
            Method("DeletePolicy", administer(_delete_namespaces), WRITE, "DELETE /v1/policies/{name}"),
            Method("GetPolicy", view(_get_namespaces), READ, "GET /v1/policies/{name}"),
            Method("ListPolicies", view_visible(in_filter), READ, "GET /v1/policies"),
            Method("TestPolicies", view(in_workloads), READ, "POST /v1/policies:test"),
        ),
    ),
)
