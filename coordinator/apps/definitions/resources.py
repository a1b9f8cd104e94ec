"""Stages the writes and deletions of an app's resources, through the handlers of their kinds."""

from collections.abc import Iterable, Sequence
from typing import Any, Final

from cloudless.api.v1 import app_pb2 as pb
from cloudless.api.v1 import control_pb2
from cloudless.coordinator.access.core.policy.messages import DENIED, Denied
from cloudless.coordinator.apps.core.members import Name
from cloudless.coordinator.core.commands import DeleteWorkload, PutWorkload
from cloudless.coordinator.rpc.access import namespace_or_default
from cloudless.coordinator.rpc.request_reading import read
from cloudless.coordinator.rpc.services.stakes import refuse_erasure
from cloudless.coordinator.rpc.services.workload.admission import Admissions
from cloudless.coordinator.rpc.services.workload.workloads import BATCH_MAX, puts_of
from cloudless.coordinator.rpc.staging import Stage
from cloudless.core.spec import Metadata
from cloudless.errors import CloudlessError, InvalidArgument, from_code
from cloudless.resources.app.model import MEMBER_KINDS, MEMBERS_MAX

_KINDS: Final = {kind.lower(): kind for kind in MEMBER_KINDS}
_DENIED_SHOWN: Final = 10


def request_of(resource: pb.AppResource) -> Any:
    """Returns the resource's put request, or the `AppMember` of a stored resource."""
    return getattr(resource, resource.WhichOneof("resource"))


def in_order(names: Iterable[Name]) -> list[Name]:
    """Sorts the names so that a resource comes after those that it refers to."""
    return sorted(names, key=lambda name: (MEMBER_KINDS.index(name[0]), name[1]))


def by_name(content: pb.AppContent, app: Metadata) -> dict[Name, pb.AppResource]:
    """Returns the content's resources by name, in the order of their writes. Raises InvalidArgument (BadAppContent)."""
    if len(content.resources) > MEMBERS_MAX:
        raise _bad(f"the app has {len(content.resources)} resources; the limit is {MEMBERS_MAX}", "split it")
    found: dict[Name, pb.AppResource] = {}
    for resource in content.resources:
        field = resource.WhichOneof("resource")
        if field is None or (field == "stored" and resource.stored.kind not in MEMBER_KINDS):
            raise _bad("the app has a resource of an unknown kind", "upgrade the coordinators")
        request = request_of(resource)
        name = (request.kind, request.name) if field == "stored" else (_KINDS[field], request.metadata.name)
        if name in found:
            raise _bad(f"{shown(name)} is given twice", "give each resource once")
        if field != "stored" and (namespace := namespace_or_default(request.metadata.namespace)) != app.namespace:
            what = f"{shown(name)} is in namespace {namespace[:63]}, and its app is in {app.namespace}"
            raise _bad(what, "remove its namespace, or make it part of another app")
        found[name] = resource
    return {name: found[name] for name in in_order(found)}


def shown(name: Name) -> str:
    """Returns the resource's name as `kind/name`, with the kind in lower case."""
    return f"{name[0].lower()}/{name[1][:253]}"


def _bad(message: str, remedy: str) -> InvalidArgument:
    return InvalidArgument(message, reason="BadAppContent", remedy=remedy)


def _naming(name: Name, error: CloudlessError) -> CloudlessError:
    """Returns the error with the resource's name in its message, as a validation error names only a field."""
    if name[1] in error.message:
        return error
    return from_code(error.code, f"{shown(name)}: {error.message}", reason=error.reason, remedy=error.remedy)


async def put(stage: Stage, name: Name, request: Any) -> str:
    """Stages the put of a resource that is no workload, and returns created, updated or unchanged."""
    try:
        return str((await stage.call(f"Put{name[0]}", request)).changed)
    except CloudlessError as error:
        raise _naming(name, error) from None


async def workload_commands(stage: Stage, manifests: Sequence[control_pb2.WorkloadManifest]) -> list[PutWorkload]:
    """Returns a validated put command for each workload, with its defaults."""
    if len(manifests) > BATCH_MAX:
        raise _bad(f"the app has {len(manifests)} workloads; the limit is {BATCH_MAX}", "split it")
    return await read(control_pb2.ApplyWorkloadsRequest(workloads=manifests), puts_of, stage.state)


async def put_workloads(stage: Stage, puts: Sequence[PutWorkload], *, erase_data: bool) -> dict[Name, str]:
    """Stages the workloads, and returns how each has changed. Raises Denied with the findings of all workloads, so that
    the user learns at once what the app needs."""
    admissions, changed, denials = Admissions(stage.backend), {}, []
    for command in puts:
        name = ("Workload", command.metadata.name)
        try:
            changed[name] = (
                await admissions.write(command, command.metadata.namespace, erase_data=erase_data, beside=puts)
            ).changed
        except Denied as denial:
            denials.append(denial)
        except CloudlessError as error:
            raise _naming(name, error) from None
    if denials:
        raise _merge_denials(denials)
    return changed


def _merge_denials(denials: Sequence[Denied]) -> Denied:
    """Returns one denial with the first messages, all findings, and the longest remedy."""
    return Denied(
        "\n".join(denial.message for denial in denials[:_DENIED_SHOWN]),
        what=denials[0].what,
        findings=[finding for denial in denials for finding in denial.findings],
        reason=DENIED,
        remedy=max((denial.remedy for denial in denials), key=len),  # the one with the grant, if any is needed
    )


async def delete(stage: Stage, namespace: str, name: Name, *, erase_data: bool) -> None:
    """Stages one resource's deletion; refuses a workload's that would erase data without `erase_data`."""
    if name[0] != "Workload":
        await stage.call(f"Delete{name[0]}", stage.request(f"Delete{name[0]}", namespace=namespace, name=name[1]))
        return
    command = DeleteWorkload(namespace=namespace, name=name[1])
    if not erase_data:
        await refuse_erasure(stage.backend, command)
    await stage.backend.write(command)
