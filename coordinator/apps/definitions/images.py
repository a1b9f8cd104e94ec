"""Resolves the tags of an app that is being applied, and pulls its images ahead of an apply."""

import asyncio
from collections.abc import AsyncGenerator, Collection, Iterable, Mapping, Sequence
from typing import Final

from cloudless.aio.tasks import cancel_all
from cloudless.api.v1 import app_pb2 as pb
from cloudless.coordinator.access.core.policy.messages import Denied
from cloudless.coordinator.apps.core import images
from cloudless.coordinator.apps.core.history import find_app
from cloudless.coordinator.apps.core.members import workloads_of
from cloudless.coordinator.apps.definitions.resources import workload_commands
from cloudless.coordinator.apps.definitions.state import PutApp, RecordPulledImages
from cloudless.coordinator.core.commands import PutWorkload
from cloudless.coordinator.rpc.access import namespace_or_default
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.services.workload.admission import Admissions
from cloudless.coordinator.rpc.staging import Stage
from cloudless.coordinator.workloads.core.image_digests import used_by
from cloudless.coordinator.workloads.image_resolution import PullReport, pull_images, resolve_images
from cloudless.core.replacing import replace
from cloudless.core.rules.image import is_digest, pinnable_tags, pull_policy
from cloudless.core.spec import ImagePullPolicy, Metadata, WorkloadSpec, all_containers
from cloudless.core.syntax.labels import is_dns_label
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.resources.app.git import NOT_PUSHED
from cloudless.resources.app.model import App, AppRevision

_POLICY_S: Final = 5.0  # an unreachable registry delays an apply for this long if a pull policy is Always


async def with_digests(
    stage: Stage, app: App, puts: Sequence[PutWorkload], request: pb.ApplyAppRequest, earlier: AppRevision | None
) -> tuple[list[PutWorkload], list[str]]:
    """Returns the commands with their image digests, and warnings. `earlier` is the revision that a rollback returns
    to.

    A tag that cannot be resolved is pinned when its first replica starts. Raises FailedPrecondition (ImageNotResolved)
    if the request asks for the newest images, and a workload would keep its old one. Raises FailedPrecondition
    (ImageNotFound) if a commit names a new tag that does not exist, because nobody watches it replace a running image.
    """
    state, namespace = stage.state, app.metadata.namespace
    if not all(map(is_digest, request.images.values())):
        raise InvalidArgument("images must map each tag to a digest", reason="BadAppContent")
    if is_pinned := earlier is not None or bool(request.images):
        app = replace(app, pulled_images=earlier.images if earlier else dict(request.images))
    shared = images.agreed(workloads_of(state, app.metadata))
    digests: dict[str, dict[str, str]] = {}  # by workload
    fresh, new, guarded = set[str](), set[str](), set[str]()
    for put in puts:
        stored = state.workloads.get((namespace, put.metadata.name))
        known = digests[put.metadata.name] = images.kept(app, put.spec, stored, shared)
        tags = set(pinnable_tags(put.spec))
        if not is_pinned:
            fresh |= tags if request.pull == "always" else tags & images.always_pulled(put.spec)
        if not request.dry_run:  # what a deployed workload runs is known only to its nodes, which report it
            new |= tags - known.keys() - set(pinnable_tags(stored.spec) if stored else ())
        # With Always, a cache must not answer in place of the registry, which checks the workload's credentials.
        guarded |= {
            container.image
            for container in all_containers(put.spec)
            if pull_policy(container) is ImagePullPolicy.ALWAYS
        }
    newest: Mapping[str, str] = {}
    problems: Mapping[str, str] = {}
    cached: Mapping[str, str] = {}
    missing = set[str]()
    if (fresh or new) and await _are_admitted(stage.backend, puts):
        backend, specs = stage.backend, [put.spec for put in puts]
        timeout_s = None if request.pull == "always" else _POLICY_S
        (newest, problems), (cached, _) = await asyncio.gather(
            resolve_images(
                backend, namespace, specs, fresh=True, only=fresh, timeout_s=timeout_s, on_missing=missing.add
            ),
            resolve_images(backend, namespace, specs, fresh=False, only=new - fresh - guarded, on_missing=missing.add),
        )
    if (absent := sorted(missing & new)) and request.HasField("commit") and earlier is None:
        raise FailedPrecondition(f"image {absent[0]} {NOT_PUSHED}", reason="ImageNotFound")
    stale = sorted(tag for tag in problems if any(tag in pinned for pinned in digests.values()))
    if stale and request.pull == "always":
        raise FailedPrecondition(
            f"cannot look for a newer {stale[0]}: {problems[stale[0]]}",
            reason="ImageNotResolved",
            remedy="try again later, or leave out `--pull always` to keep the current images",
        )
    cached = images.avoiding_failed(app, cached)
    pinned = [
        replace(put, image_digests=used_by(put.spec, {**cached, **digests[put.metadata.name], **newest}))
        for put in puts
    ]
    return pinned, [f"{tag} keeps its current image: {problems[tag]}" for tag in stale]


async def _admit(backend: Backend, puts: Iterable[PutWorkload]) -> None:
    """Raises Denied if the policies refuse a workload, for which no node may then contact a registry."""
    admissions = Admissions(Stage(backend, dry_run=True).backend)
    for put in puts:
        await admissions.decided(backend.state, put, put.metadata.namespace)


async def _are_admitted(backend: Backend, puts: Iterable[PutWorkload]) -> bool:
    """Returns whether the workloads pass admission, instead of raising Denied."""
    try:
        await _admit(backend, puts)
    except Denied:  # the write reports it, with the findings of all workloads
        return False
    return True


async def pull_app_images(
    backend: Backend, request: pb.PullAppImagesRequest
) -> AsyncGenerator[pb.PullAppImagesResponse]:
    """Pulls the newest image of each tag, and records those that all nodes got for the app's next apply."""
    metadata = Metadata(request.name, namespace_or_default(request.namespace))
    specs = await _specs(backend, metadata, request)
    digests, problems = await resolve_images(backend, metadata.namespace, specs.values(), fresh=True)
    for tag in sorted({tag for spec in specs.values() for tag in pinnable_tags(spec)} - digests.keys()):
        message = problems.get(tag, "Skipped: the image was imported")
        yield pb.PullAppImagesResponse(reference=tag, message=message, done=True, failed=tag in problems)
    reports = asyncio.Queue[PullReport | None]()
    pulling = asyncio.ensure_future(pull_images(backend, metadata.namespace, specs, digests, report=reports.put_nowait))
    pulling.add_done_callback(lambda _: reports.put_nowait(None))
    try:
        while (report := await reports.get()) is not None:
            yield pb.PullAppImagesResponse(
                reference=report.reference,
                digest=digests[report.reference],
                node_id=report.node_id,
                message=report.message,
                done=report.done,
                failed=report.failed,
            )
        failed = await pulling
    finally:
        await cancel_all([pulling])
    await _record(backend, metadata, specs, {tag: digest for tag, digest in digests.items() if tag not in failed})


async def _specs(backend: Backend, app: Metadata, request: pb.PullAppImagesRequest) -> dict[str, WorkloadSpec]:
    """Returns the specs of the request's workloads, once admitted, or else those of the stored app, by name."""
    if not request.workloads:
        stored = find_app(backend.state, app.namespace, app.name)
        return {workload.metadata.name: workload.spec for workload in workloads_of(backend.state, stored.metadata)}
    puts = await workload_commands(Stage(backend, dry_run=True), request.workloads)
    if not is_dns_label(app.name) or any(put.metadata.namespace != app.namespace for put in puts):
        raise InvalidArgument("give the app's name, and workloads of its namespace", reason="BadAppContent")
    await _admit(backend, puts)
    return {put.metadata.name: put.spec for put in puts}


async def _record(backend: Backend, app: Metadata, workloads: Collection[str], digests: Mapping[str, str]) -> None:
    """Records the pulled digests for the app's next apply, and creates the app if only its workloads exist."""
    if not digests:
        return
    if (app.namespace, app.name) not in backend.state.table(App):
        if not any((app.namespace, name) in backend.state.workloads for name in workloads):
            return  # the first apply finds them in the node's cache
        await backend.write(PutApp(app, expected_revision=0), suffix="/app")  # its next apply adopts the workloads
    await backend.write(RecordPulledImages(app.namespace, app.name, digests))
