"""Records what was last imported under each image name, so that a node that missed an import can fetch it."""

import dataclasses
from collections.abc import Iterable, Mapping
from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.core.quick import quick_frozen, replace
from cloudless.core.spec import Metadata

SCHEMA: Final = 18
NAMES_MAX: Final = 2000  # beyond this, the name that was imported longest ago is forgotten
_MANIFESTS_MAX: Final = 8  # nodes of one architecture can choose different variants
_PLATFORMS_MAX: Final = 16
_SUPERSEDED_MAX: Final = 32


@quick_frozen
class ImportedPlatform:
    """Holds one architecture's import. `manifests` are nodes' claims; `configs` are what the coordinator saw in the
    archive."""

    arch: str = ""
    configs: tuple[str, ...] = ()
    manifests: tuple[str, ...] = ()


@quick_frozen
class ImportedImage:
    name: str = ""
    platforms: tuple[ImportedPlatform, ...] = ()
    superseded: tuple[str, ...] = ()
    revision: int = 0


@quick_frozen
class RecordImport(Command):
    """Records an import. `configs` has the architecture of each image config in the archive, by its digest."""

    name: str = ""
    arch: str = ""
    manifest: str = ""
    replaced: str = ""
    configs: Mapping[str, str] = dataclasses.field(default_factory=dict)


TABLE: Final = Table(
    kind="importedimage",
    record=ImportedImage,
    field="imported_images",
    since=12,
    metadata=lambda image: Metadata(image.name, ""),
)


def record_import(t: Transition, command: RecordImport) -> ApplyResult:
    """Updates the image name's import record; at the limit, a new name evicts the oldest record."""
    records = t.state.table(ImportedImage)
    before = records.get(("", command.name))
    after = _with_import(before or ImportedImage(command.name), command)
    if after == before:
        return t.accepted("unchanged")
    if before is None and len(records) >= NAMES_MAX:
        t.remove(TABLE, min(records, key=lambda key: (records[key].revision, key)))
    t.put(TABLE, after)
    return t.accepted("updated" if before else "created")


def _with_import(image: ImportedImage, command: RecordImport) -> ImportedImage:
    """Returns the record after an import, which supersedes the earlier ones for all of the archive's architectures,
    also those whose nodes are all off."""

    def configs_for(arch: str) -> tuple[str, ...]:
        return tuple(sorted(digest for digest, stated in command.configs.items() if stated in (arch, "")))

    covered = {command.arch, *command.configs.values()}
    stale = [
        platform
        for platform in image.platforms
        if platform.arch in covered and platform.configs != configs_for(platform.arch)
    ]
    platforms = {platform.arch: platform for platform in image.platforms if platform not in stale}
    if command.arch in platforms or len(platforms) < _PLATFORMS_MAX:
        own = platforms.get(command.arch) or ImportedPlatform(command.arch, configs_for(command.arch))
        platforms[own.arch] = replace(own, manifests=_distinct((*own.manifests, command.manifest))[:_MANIFESTS_MAX])
    earlier = _distinct(
        (*image.superseded, *(digest for platform in stale for digest in platform.manifests), command.replaced)
    )
    current = {digest for platform in platforms.values() for digest in platform.manifests}
    return replace(
        image,
        platforms=tuple(platforms[arch] for arch in sorted(platforms)),
        superseded=tuple(digest for digest in earlier if digest not in current)[-_SUPERSEDED_MAX:],
    )


def _distinct(digests: Iterable[str]) -> tuple[str, ...]:
    """Returns the non-empty digests without duplicates, in order."""
    return tuple(dict.fromkeys(filter(None, digests)))


COMMANDS: Final = (CommandType(RecordImport, record_import, since=SCHEMA),)
