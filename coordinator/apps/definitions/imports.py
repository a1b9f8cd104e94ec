"""Remembers which import each tag of a revision meant, so that a rollback gets that image and not a later one."""

from collections.abc import Iterable, Mapping

from cloudless.api.v1 import app_pb2 as pb
from cloudless.coordinator.access.core.policy.images import image_name
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.apply.imports import ImportedImage
from cloudless.core.model import WorkloadRecord
from cloudless.core.rules.image import references_of
from cloudless.errors import FailedPrecondition
from cloudless.resources.app.model import AppRevision


def in_use(before: State, records: Iterable[WorkloadRecord], previous: AppRevision) -> dict[str, str]:
    """Returns the value of `AppRevision.imports`. A workload that keeps running keeps its earlier import."""
    kept, started = dict[str, str](), dict[str, str]()
    for record in records:
        old = before.workloads.get((record.metadata.namespace, record.metadata.name))
        for tag in references_of(record.spec):
            if old is not None and old.generation == record.generation and tag in previous.imports:
                kept[tag] = previous.imports[tag]
            elif latest := _latest(before, tag):
                started[tag] = latest
    return dict(sorted((started | kept).items()))


def pin(state: State, earlier: AppRevision, content: pb.AppContent) -> None:
    """Names each image that was imported again since by its digest. Raises FailedPrecondition (ImageReplaced) if the
    earlier import has several, one for each architecture."""
    replaced: Mapping[str, str] = {
        tag: names for tag, names in earlier.imports.items() if {*names.split()}.isdisjoint(_latest(state, tag).split())
    }
    for tag, names in replaced.items():
        if " " in names:
            raise FailedPrecondition(
                f"{tag} was imported again since revision {earlier.number}, which ran it on several architectures",
                reason="ImageReplaced",
                remedy="import the earlier archives again, and give each version its own tag from now on",
            )
    for resource in content.resources if replaced else ():
        for container in (*resource.workload.spec.containers, *resource.workload.spec.init_containers):
            container.image = replaced.get(container.image, container.image)


def _latest(state: State, tag: str) -> str:
    """Returns the names by digest of the tag's latest import, with spaces; empty if it has none."""
    name = image_name(tag)
    image = None if name.digest else state.table(ImportedImage).get(("", str(name)))
    digests = {digest for platform in image.platforms for digest in platform.manifests} if image else ()
    return " ".join(f"{tag.removesuffix(f':{name.tag}')}@{digest}" for digest in sorted(digests))
