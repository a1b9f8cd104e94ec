"""Keeps Compose projects apart from each other and from native resources.

Two projects may each have a service `db`, so a label records the owner. Two directories may have one name, so the
workloads and volumes of a project that is named after its directory also record that directory.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from cloudless.core.syntax.labels import COMPOSE_DIRECTORY, COMPOSE_PROJECT, COMPOSE_SERVICE, COMPOSE_UNNAMED
from cloudless.deployed import Deployed
from cloudless.errors import Conflict

if TYPE_CHECKING:
    from cloudless.resources.document import Document

# What a Compose file can become, in the order in which conflicts are reported.
_KINDS: Final = ("Workload", "Volume", "Service", "Ingress", "Secret", "ConfigMap", "NetworkPolicy")
_NAMED_MAX: Final = 10
PASTED_DIRECTORY: Final = "/console"  # stands for the directory of every text that is pasted into the console

_Stored = Mapping[str, Mapping[tuple[str, str], Any]]  # the API's records, by kind, and namespace and name
AreTwoDirectories = Callable[[str, str], bool]


@dataclass(frozen=True, slots=True)
class _NameConflict:
    document: Document
    owner: str  # the stored resource's owner, as the end of a sentence
    remedy: str

    @property
    def name(self) -> str:
        return f"{self.document.kind.singular}/{self.document.metadata.name}"


def check_projects(
    deployed: Deployed,
    workloads: Sequence[Document],
    *,
    consequence: str,
    deleting: bool = False,
    take_over: bool = False,
    are_two_directories: AreTwoDirectories = lambda _one, _other: False,
) -> None:
    """Raises Conflict, which ends with the `consequence`, if a document has the name of another owner's resource. With
    `take_over`, notes each of these instead.

    `workloads` may be of any kind. `are_two_directories`: whether both paths exist on this machine, and differ."""
    documents = sorted(
        (each for each in workloads if each.kind.name in _KINDS), key=lambda each: _KINDS.index(each.kind.name)
    )
    stored = _stored(deployed, documents)
    clashes = list(_OwnershipCheck(deployed, documents, stored, are_two_directories).clashes())
    if clashes and not take_over:
        first, others = clashes[0], [each.name for each in clashes[1:]]
        more = ", ".join(others[:_NAMED_MAX]) + (" and more" if others[_NAMED_MAX:] else "")
        at, namespace = f"{first.document.file}:{first.document.line}", first.document.metadata.namespace
        on_purpose = "delete it by name" if deleting else "use `cloudlessctl apply --take-over`"
        raise Conflict(
            f"{at}: {first.name} in namespace {namespace} {first.owner}"
            + (f" (also in conflict: {more})" if more else "")
            + consequence,
            reason="OtherProject",
            remedy=f"{first.remedy}; if you mean that {first.document.kind.singular}, {on_purpose}",
        )
    for each in clashes:
        deployed.note(f"warning: {each.name} {each.owner}; it is taken over")
    _note_shared_volumes(deployed, documents, stored)


def _stored(deployed: Deployed, documents: Sequence[Document]) -> _Stored:
    """Native manifests can clash only with what has a project's label."""
    has_project = any(_project(each) for each in documents)
    found: dict[str, dict[tuple[str, str], Any]] = {}
    for kind in _KINDS:
        keys = [each.key for each in documents if each.kind.name == kind]
        records = deployed.listed(kind, keys, "" if has_project else COMPOSE_PROJECT)
        found[kind] = {(each.metadata.namespace, each.metadata.name): each for each in records}
    return found


class _OwnershipCheck:
    def __init__(
        self, deployed: Deployed, documents: Sequence[Document], stored: _Stored, are_two: AreTwoDirectories
    ) -> None:
        self._deployed, self._documents, self._stored, self._are_two = deployed, documents, stored, are_two
        self._projects = {_project(each) for each in documents} - {""}
        self._directories = {_project(each): _directory(each) for each in documents if _directory(each)}
        self._moved: set[str] = set()

    def clashes(self) -> Iterator[_NameConflict]:
        for mine in self._documents:
            there = self._stored[mine.kind.name].get(mine.key)
            if there is not None and (clash := self._clash(mine, there)) is not None:
                yield clash

    def _clash(self, mine: Document, there: Any) -> _NameConflict | None:
        project, theirs = _project(mine), _project(there)
        if not project:
            if not theirs or theirs in self._projects:  # a project's directory may hold native manifests too
                return None
            return _NameConflict(
                mine, f"belongs to the Compose project {theirs!r}", "give yours another name or namespace"
            )
        apart = f"give each project a namespace of its own, such as -n {project}"
        if not theirs and not self._predates_labels(mine, there):
            return _NameConflict(mine, f"does not belong to the Compose project {project!r}", apart)
        if theirs and theirs != project:
            if project in self._directories or COMPOSE_UNNAMED in there.metadata.annotations:
                apart += f"; if it is the same project, add --project-name {theirs}"
            return _NameConflict(mine, f"belongs to the Compose project {theirs!r}, not {project!r}", apart)
        if project in self._directories and (owner := self._namesake(mine, there)):
            remedy = f"give each a namespace of its own with -n; if they are one project, add --project-name {project}"
            return _NameConflict(mine, owner, remedy)
        return None

    def _predates_labels(self, mine: Document, there: Any) -> bool:
        """The first release labelled no Services, and no workloads of a project without `name:`. A volume that a node
        reported after the restore of a backup has lost its labels."""
        from cloudless.api.v1.convert import from_proto
        from cloudless.core.spec import WorkloadSpec
        from cloudless.core.translated.compose_upgrade import is_first_translation

        if mine.kind.name == "Volume":
            return not there.updated_at_ms
        workload = self._stored["Workload"].get(mine.key)
        if mine.kind.name not in ("Workload", "Service") or workload is None:
            return False
        is_service = COMPOSE_SERVICE in workload.metadata.labels
        return is_service and (there is workload or is_first_translation(from_proto(workload.spec, WorkloadSpec)))

    def _namesake(self, mine: Document, there: Any) -> str:
        """The resource's owner if that is another project with the same name; else empty."""
        project = _project(mine)
        here, recorded = self._directories[project], self._origin(mine, there)
        if recorded and self._are_two(here, recorded):
            return f"belongs to the Compose project in {recorded}, not to the one in {here}"
        if recorded == here and here != PASTED_DIRECTORY:
            return ""
        # A moved directory, another machine, pasted text, or a release that recorded no directory.
        if mine.kind.name == "Workload" and _repositories(mine).isdisjoint(_repositories(there)):
            return f"runs {there.spec.containers[0].image}, and may belong to another Compose project named {project!r}"
        if recorded and recorded != here and project not in self._moved:
            self._moved.add(project)
            self._deployed.note(
                f"note: the project {project!r} was last applied from {recorded}, which is not on this machine; "
                f"{here} is assumed to be the same project"
            )
        return ""

    def _origin(self, mine: Document, there: Any) -> str:
        """The directory that a stored resource came from; empty if that is not known."""
        if mine.kind.name in ("Workload", "Volume"):
            return _directory(there)
        project = _project(mine)
        found = {
            _directory(each)
            for (namespace, _), each in self._stored["Workload"].items()
            if namespace == mine.metadata.namespace and _project(each) == project
        }
        return self._directories[project] if self._directories[project] in found else max(found, default="")


def _note_shared_volumes(deployed: Deployed, documents: Sequence[Document], stored: _Stored) -> None:
    """As in Compose, a volume with `name:` belongs to no project, so two projects may use the same name."""
    projects = {_project(each) for each in documents} - {""}
    shared = {each.key for each in documents if each.kind.name == "Volume" and not _project(each)}
    ours = {each.key for each in documents if each.kind.name == "Workload"}
    for (namespace, name), workload in stored["Workload"].items() if projects else ():
        if _project(workload) not in projects and (namespace, name) not in ours:
            for volume in workload.spec.volumes:
                if (namespace, volume.persistent.name) in shared:
                    deployed.note(
                        f"warning: volume/{volume.persistent.name} also holds the data of workload/{name}, which is "
                        "not in this project; rename the volume, or write external: true to share it"
                    )


def _project(resource: Any) -> str:
    return str(resource.metadata.labels.get(COMPOSE_PROJECT, ""))


def _directory(resource: Any) -> str:
    return str(resource.metadata.annotations.get(COMPOSE_DIRECTORY, ""))


def _repositories(workload: Any) -> set[str]:
    return {repository(each.image) for each in workload.spec.containers}


def repository(image: str) -> str:
    """The last part of an image's name, which a new version or a mirror keeps."""
    return image.partition("@")[0].rpartition("/")[2].partition(":")[0]
