"""Lists the images that a rollback or a later start needs. Nodes keep those that no registry can bring back."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from typing import Any, Final

from cloudless.api.v1 import session_pb2 as pb
from cloudless.api.v1 import workflow_pb2
from cloudless.api.v1.convert import decode
from cloudless.coordinator.access.core.policy.images import ImageName, image_name
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.core.image_access import repository
from cloudless.coordinator.rpc.access import AGENT
from cloudless.coordinator.rpc.backend import BaseHandlers
from cloudless.coordinator.rpc.method import READ, Method, Servicer
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.core.rules.image import references_of
from cloudless.errors import InvalidArgument
from cloudless.resources.app.model import App
from cloudless.resources.workflow.model import WorkflowSpec, WorkflowStep

_REFERENCES_MAX: Final = 5000


class HeldImages(BaseHandlers):
    async def ListHeldImages(self, request: pb.ListHeldImagesRequest, context: Any) -> pb.ListHeldImagesResponse:
        """A node learns only of the repositories that it names."""
        if len(request.references) > _REFERENCES_MAX:
            raise InvalidArgument(f"name at most {_REFERENCES_MAX} images", reason="TooManyImages")
        held, own = await asyncio.to_thread(held_images, self._backend.state), set(map(repository, request.references))
        return pb.ListHeldImagesResponse(held=[each for each in held if repository(each) in own])


def held_images(state: State) -> list[str]:
    """Those of the kept revisions of workloads and apps, and of the workflow versions that can still start a job."""
    return sorted({name for names, _ in _holds(state) for name in names})


def holders_of(state: State, images: Iterable[ImageName]) -> dict[ImageName, list[str]]:
    """Of those images that are held. One with a tag and a digest is held under either."""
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
    """References, and who holds them."""
    for key, record in state.workloads.items():
        for each in record.history:
            yield references_of(each.spec), f"generation {each.generation} of workload {'/'.join(key)}"
    for key, app in state.table(App).items():
        for revision in app.history:
            yield revision.references, f"revision {revision.number} of app {'/'.join(key)}"
    for version in state.table(WorkflowVersion).values():
        if version.live_runs or not version.retired:
            yield _of_workflow(version.spec), f"workflow {version.namespace}/{version.name}"


@lru_cache(1024)
def _of_workflow(data: bytes) -> frozenset[str]:
    spec = decode(data, cls=WorkflowSpec, message_type=workflow_pb2.WorkflowSpec)
    return frozenset(_of_steps((*spec.steps, *spec.on_exit)))


def _of_steps(steps: Sequence[WorkflowStep]) -> Iterator[str]:
    for step in steps:
        if step.job is not None:
            yield from references_of(step.job)
        yield from _of_steps(step.steps)


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["SessionService"], HeldImages, (Method("ListHeldImages", AGENT, READ, None),)
)
