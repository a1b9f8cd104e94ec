"""Lists the images that a rollback or a later start needs. Nodes keep those that no registry can bring back."""

import asyncio
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from typing import Final

from cloudless.api.v1 import session_pb2 as pb
from cloudless.api.v1 import workflow_pb2
from cloudless.api.v1.convert import decode
from cloudless.coordinator.access.core.policy.images import ImageName, image_name
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.core.image_access import repository
from cloudless.coordinator.rpc.access import AGENT
from cloudless.coordinator.rpc.backend import BaseHandlers
from cloudless.coordinator.rpc.method import READ, Method, Servicer
from cloudless.coordinator.tables.view import View
from cloudless.coordinator.workflows.core.records import WorkflowVersion, current_version
from cloudless.core.rules.image import references_of
from cloudless.core.spec import WorkloadSpec
from cloudless.errors import InvalidArgument
from cloudless.resources.app.model import App
from cloudless.resources.workflow.model import WorkflowSpec, WorkflowStep

_REFERENCES_MAX: Final = 5000


class HeldImages(BaseHandlers):
    async def ListHeldImages(self, request: pb.ListHeldImagesRequest, context: object) -> pb.ListHeldImagesResponse:
        """Lists the held images of the repositories that the node names, so that it learns of no others."""
        if len(request.references) > _REFERENCES_MAX:
            raise InvalidArgument(f"name at most {_REFERENCES_MAX} images", reason="TooManyImages")
        state, own = self._backend.state, set(map(repository, request.references))
        held = set(await asyncio.to_thread(held_images, state))
        if state.table(WorkflowVersion):
            held |= await self._backend.store.tables.read(lambda view: of_kept_runs(view, state))
        return pb.ListHeldImagesResponse(held=[image for image in sorted(held) if repository(image) in own])


def held_images(state: State) -> list[str]:
    """Returns the images of the kept revisions of workloads and apps, and of workflow versions that can still start a
    job."""
    return sorted({name for names, _ in _holds(state) for name in names})


def holders_of(state: State, images: Iterable[ImageName]) -> dict[ImageName, list[str]]:
    """Returns the holders of each of these images that is held. One with a tag and a digest is held under either."""
    found: dict[ImageName, set[str]] = {}
    named: dict[tuple[str, str, str], list[ImageName]] = {}
    for image in images:
        for version in filter(None, (image.tag, image.digest)):
            named.setdefault((image.registry, image.repository, version), []).append(image)
    for names, holder in _holds(state):
        for name in map(image_name, names):
            for image in named.get((name.registry, name.repository, name.digest or name.tag), ()):
                found.setdefault(image, set()).add(holder)
    return {image: sorted(holders) for image, holders in found.items()}


def _holds(state: State) -> Iterator[tuple[Iterable[str], str]]:
    """Yields each group of held image references, with a description of its holder."""
    for key, record in state.workloads.items():
        for past in record.history:
            yield references_of(past.spec), f"generation {past.generation} of workload {'/'.join(key)}"
    for key, app in state.table(App).items():
        for revision in app.history:
            imported = (name for names in revision.imports.values() for name in names.split())
            yield (*revision.references, *imported), f"revision {revision.number} of app {'/'.join(key)}"
    for version in state.table(WorkflowVersion).values():
        if version.live_runs or not version.retired:
            yield of_workflow(version.spec), f"workflow {version.namespace}/{version.name}"


def of_kept_runs(view: View, state: State) -> set[str]:
    """Returns the images of replaced workflow versions that a rerun of a finished run would start. Deleting the
    workflow releases them."""
    versions = view.query(
        "SELECT namespace, name, uid FROM workflow_versions AS v WHERE EXISTS "
        "(SELECT 1 FROM workflow_runs WHERE namespace = v.namespace AND workflow = v.name AND version = v.uid)"
    )
    found: set[str] = set()
    for namespace, name, uid in versions:
        if (current := current_version(state, namespace, name)) and current.first_uid <= uid != current.uid:
            ((spec,),) = view.query("SELECT spec FROM workflow_versions WHERE uid = ?", (uid,))
            found.update(of_workflow(spec))
    return found


@lru_cache(1024)
def of_workflow(data: bytes) -> frozenset[str]:
    """Returns the images and modules that an encoded workflow spec runs."""
    return frozenset(jobs_of(data))


def jobs_of(data: bytes) -> dict[str, WorkloadSpec]:
    """Returns, for each image or module of a workflow's spec, a job that runs it."""
    spec = decode(data, cls=WorkflowSpec, message_type=workflow_pb2.WorkflowSpec)
    return dict(_of_steps((*spec.steps, *spec.on_exit)))


def _of_steps(steps: Sequence[WorkflowStep]) -> Iterator[tuple[str, WorkloadSpec]]:
    """Yields each image of the job steps with its job's spec, including nested steps."""
    for step in steps:
        if step.job is not None:
            yield from ((image, step.job) for image in references_of(step.job))
        yield from _of_steps(step.steps)


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["SessionService"], HeldImages, (Method("ListHeldImages", AGENT, READ, None),)
)
