"""The releases that the fabric keeps. Each class has the fields of its message in release.proto."""

from __future__ import annotations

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
        names = {each.name for each in self.files}
        return tuple(each for each in ARCHITECTURES if bundle_name(self.version, each) in names)

    def file(self, name: str) -> ReleaseFile:
        """Raises NotFound (ReleaseFileUnknown)."""
        for each in self.files:
            if each.name == name:
                return each
        has = ", ".join(each.name for each in self.files)
        raise NotFound(f"release {self.id} has no file {name[:128]!r}; it has {has}", reason="ReleaseFileUnknown")


TABLE: Final = Table(kind="release", record=Release, field="releases", since=11)


def listed(state: State) -> list[Release]:
    """Oldest upload first."""
    return sorted(state.table(Release).values(), key=lambda each: (each.uploaded_at_ms, each.id))


def find(state: State, release_id: str) -> Release:
    """Raises NotFound (ReleaseUnknown)."""
    if (release := state.table(Release).get(("", release_id))) is None:
        what = f"the fabric has no release {release_id[:128]!r}"
        raise NotFound(what, reason="ReleaseUnknown", remedy="upload it: cloudlessctl upgrade DIRECTORY")
    return release


def current(state: State, architecture: str = "", *, lost: Container[str] = ()) -> Release | None:
    """The release that new devices install; with `architecture`, the latest such release that has a bundle for it."""
    found = (each for each in listed(state) if each.current_index and architecture in ("", *each.architectures))
    return max((each for each in found if each.id not in lost), key=lambda each: each.current_index, default=None)


def surplus(state: State, *, adding: str, in_use: Iterable[str] = ()) -> tuple[str, ...]:
    """The oldest releases, which must go to make room for another. A node may still need a part of the one it runs."""
    others = [each.id for each in listed(state) if each.id != adding]
    spared = {*in_use, *(each.id for name in ARCHITECTURES if (each := current(state, name)))}
    spared |= {f"{run.version}-{run.serial}" for node in state.nodes.values() if (run := node.device.release)}
    return tuple(each for each in others if each not in spared)[: max(0, len(others) + 1 - KEPT)]
