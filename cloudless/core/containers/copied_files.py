"""Finds the files that a workload copies into its volumes (`copyFrom`), as a small bind mount of a Compose file does.

A replica annotation lists the files of such a mount that were deleted in git. The node deletes them when it copies the
others. A path stays listed until the source has it again, so that an unchanged source gives an unchanged workload.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from cloudless.core.containers.references import config_map_sources, secret_sources
from cloudless.core.spec import Volume, WorkloadSpec
from cloudless.core.syntax.labels import BIND_DIRECTORY, BIND_FILE

_DELETED: Final = "deleted.compose.cloudless.dev/"  # before the name of the workload's volume
SPARSE: Final = "sparse.compose.cloudless.dev/"  # likewise; git tracks files that the checkout leaves out
_DELETED_MAX: Final = 512  # twice the files of a small directory


class CopiedFiles(NamedTuple):
    name: str  # of the volume in the workload's spec
    volume: str  # the Volume that gets the files
    files: Volume  # the file volume that has them; empty if the source has lost its last file
    deleted: tuple[str, ...] = ()
    is_sparse: bool = False

    @property
    def paths(self) -> frozenset[str]:
        """Returns the file paths that the items of its config map and secret sources name."""
        items = [source.items for source in config_map_sources(self.files)]
        items += [source.items for source in secret_sources(self.files)]
        return frozenset(item.path for listed in items for item in listed)

    @property
    def is_whole(self) -> bool:
        """Returns whether these are all files of the source. In a manifest, other workloads may bring more."""
        return self.name.startswith((BIND_DIRECTORY, BIND_FILE)) and not self.is_sparse


def copied_files(spec: WorkloadSpec) -> Iterator[CopiedFiles]:
    """Yields a record for each persistent volume that has `copyFrom` or a list of deleted files."""
    by_name = {volume.name: volume for volume in spec.volumes}
    for name, volume in by_name.items():
        listed = spec.replica_annotations.get(_DELETED + name)
        if (claim := volume.persistent) is not None and (claim.copy_from or listed is not None):
            files, is_sparse = by_name.get(claim.copy_from, Volume()), SPARSE + name in spec.replica_annotations
            yield CopiedFiles(name, claim.name, files, _parse_paths(listed or "[]"), is_sparse)


def is_only_mirrored(spec: WorkloadSpec, name: str) -> bool:
    """Returns whether the workload's volume `name` is a mounted directory whose files the spec does not carry."""
    return name.startswith(BIND_DIRECTORY) and all(copy.name != name for copy in copied_files(spec))


def deletion_annotation(name: str, deleted: Iterable[str]) -> tuple[str, str]:
    """Returns the key and the value of the annotation for the workload's volume `name`."""
    return _DELETED + name, json.dumps(sorted(deleted)[:_DELETED_MAX])


def _parse_paths(text: str) -> tuple[str, ...]:
    """Parses a JSON list of paths. Anybody who may write a workload can set it, so an invalid one lists nothing."""
    try:
        listed = json.loads(text)
    except (ValueError, RecursionError):
        return ()
    return tuple(path for path in listed[:_DELETED_MAX] if isinstance(path, str)) if isinstance(listed, list) else ()
