"""Describes the releases that the fabric keeps. Each class has the fields of its message in release.proto."""

from collections.abc import Container, Iterable
from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Table
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.errors import NotFound
from cloudless.release.metadata import ARCHITECTURES, bundle_name

SCHEMA: Final = 17
KEPT: Final = 3  # more only while more are in use


@quick_frozen
class ReleaseFile:
    name: str = ""
    size_bytes: int = 0
    sha256: str = ""


@quick_frozen
class Release:
    metadata: Metadata = Metadata()
    revision: int = 0
    version: str = ""
    serial: int = 0
    downgrade: bool = False
    keys: tuple[str, ...] = ()
    files: tuple[ReleaseFile, ...] = ()
    uploaded_at_ms: int = 0
    current_index: int = 0
    build: str = ""

    @property
    def id(self) -> str:
        return self.metadata.name

    @property
    def architectures(self) -> tuple[str, ...]:
        """Returns the architectures for which the release has a bundle."""
        names = {file.name for file in self.files}
        return tuple(arch for arch in ARCHITECTURES if bundle_name(self.version, arch) in names)

    def file(self, name: str) -> ReleaseFile:
        """Returns the release's file of this name. Raises NotFound (ReleaseFileUnknown)."""
        for entry in self.files:
            if entry.name == name:
                return entry
        has = ", ".join(file.name for file in self.files)
        raise NotFound(f"release {self.id} has no file {name[:128]!r}; it has {has}", reason="ReleaseFileUnknown")


TABLE: Final = Table(kind="release", record=Release, field="releases", since=11)


def listed(state: State) -> list[Release]:
    """Returns all releases, oldest upload first."""
    return sorted(state.table(Release).values(), key=lambda release: (release.uploaded_at_ms, release.id))


def find(state: State, release_id: str) -> Release:
    """Returns the release with this id. Raises NotFound (ReleaseUnknown)."""
    if (release := state.table(Release).get(("", release_id))) is None:
        what = f"the fabric has no release {release_id[:128]!r}"
        raise NotFound(what, reason="ReleaseUnknown", remedy="upload it: cloudlessctl upgrade DIRECTORY")
    return release


def current(state: State, architecture: str = "", *, lost: Container[str] = ()) -> Release | None:
    """Returns the release that new devices install; with `architecture`, the latest such one with a bundle for it."""
    found = (
        release for release in listed(state) if release.current_index and architecture in ("", *release.architectures)
    )
    return max(
        (release for release in found if release.id not in lost),
        key=lambda release: release.current_index,
        default=None,
    )


def surplus(state: State, *, adding: str, in_use: Iterable[str] = ()) -> tuple[str, ...]:
    """Returns the ids of the oldest unused releases, which must be deleted to add another. Those that nodes run are
    kept, as a node may still need a part of its release."""
    others = [release.id for release in listed(state) if release.id != adding]
    spared = {*in_use, *(each.id for name in ARCHITECTURES if (each := current(state, name)))}
    spared |= {f"{run.version}-{run.serial}" for node in state.nodes.values() if (run := node.device.release)}
    return tuple(other for other in others if other not in spared)[: max(0, len(others) + 1 - KEPT)]
