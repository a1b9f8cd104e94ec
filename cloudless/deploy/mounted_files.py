"""Asks a volume's node which of the mounted files a deployment would leave different from their source.

The node compares three versions of each file: the one that was last copied, the new one, and the volume's. Every client
asks before it writes, and the coordinator does for a commit or a rollback.
"""

from __future__ import annotations

import base64
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, TypeAlias

from cloudless.api import rpc
from cloudless.api.v1 import session_pb2, volume_files_pb2
from cloudless.archive.digests import is_mergeable, upload_digest
from cloudless.changes.finding import Finding, Level, Reason
from cloudless.core.containers.copied_files import CopiedFiles, copied_files
from cloudless.core.containers.references import config_map_sources, secret_sources
from cloudless.core.spec import Volume
from cloudless.errors import CloudlessError, PermissionDenied
from cloudless.resources.volume import differences
from cloudless.wording import listed

if TYPE_CHECKING:
    from cloudless.deploy.fabric import Fabric
    from cloudless.manifest import Parsed
    from cloudless.resources.configmap.model import ConfigMapSpec

# Returns the ConfigMapSpec, or the values of a Secret, by that kind and its name; None if there is none.
Lookup: TypeAlias = Callable[[str, str], Any]


def findings(fabric: Fabric, read: Parsed, *, mirrored: Collection[str], is_preview: bool) -> Iterator[Finding]:
    """Yields findings on the mounted files that would differ from their source, and changes nothing. The front end
    itself deletes or names what has left the source of a `mirrored` volume."""
    for manifest in read.manifests:
        namespace = manifest.metadata.namespace
        for copy in (copy for copy in copied_files(manifest.spec) if copy.volume):
            asked = comparison(manifest.metadata.name, copy, partial(_in_files, read, namespace))
            asked.whole &= copy.volume not in mirrored
            request = volume_files_pb2.CompareVolumeFilesRequest(namespace=namespace, name=copy.volume, files=asked)
            about = partial(Finding, Reason.FILES_DIFFER.value, kind="Volume", namespace=namespace, name=copy.volume)
            try:
                report = fabric.call(rpc.CompareVolumeFiles, request).compared
            except PermissionDenied:  # as for a viewer's preview
                continue
            except CloudlessError as error:
                message = f"cannot compare your files with volume/{copy.volume}: {error.message}"
                yield about(Level.WARNING.value, message=message, remedy="`cloudlessctl doctor` names any that differ")
                continue
            if is_preview and report.replaced:
                message = f"volume/{copy.volume} gets your changes of {listed(report.replaced)}"
                yield about(Level.NOTE.value, message=message)
            left = () if copy.volume in mirrored else report.newly_left
            yield from new_differences(namespace, copy.volume, report.newly_kept, left)


def new_differences(namespace: str, volume: str, kept: Sequence[str], left: Sequence[str]) -> Iterator[Finding]:
    """Yields one warning if any of a volume's files differ from their source."""
    if what := differences.described(kept, left):
        message, remedy = f"volume/{volume} {what}", differences.how_to_settle(namespace, volume, [*kept, *left])
        yield Finding(Reason.FILES_DIFFER.value, Level.WARNING.value, "Volume", namespace, volume, message, remedy)


def comparison(workload: str, copy: CopiedFiles, lookup: Lookup) -> session_pb2.FileComparison:
    """Builds the request that compares a workload's copied files with a volume's."""
    files = {path: (content, mode) for path, content, mode in _files(copy.files, lookup)}
    digests = {path: upload_digest(*file) for path, file in files.items()}
    texts = {path: content for path, (content, _) in files.items() if is_mergeable(content)}
    is_whole = copy.is_whole and copy.paths <= digests.keys()
    return session_pb2.FileComparison(
        workload=workload, digests=digests, deleted=copy.deleted, whole=is_whole, texts=texts
    )


def _files(files: Volume, lookup: Lookup) -> Iterator[tuple[str, bytes, int]]:
    """Yields the path, content and mode of each file that inline content, config maps and secrets provide."""
    if files.config is not None:
        for path, text in files.config.files.items():
            yield path, text.encode(), files.config.default_mode
    default_mode = files.projected.default_mode if files.projected is not None else 0
    sources: list[tuple[Any, Mapping[str, bytes]]] = [
        *((source, _values(lookup("ConfigMap", source.name))) for source in config_map_sources(files)),
        *((source, lookup("Secret", source.name) or {}) for source in secret_sources(files)),
    ]
    for source, values in sources:
        items = [(item.path, item.key, item.mode) for item in source.items] or [(key, key, 0) for key in values]
        for path, key, mode in items:
            if key in values:
                yield path, values[key], mode or source.default_mode or default_mode


def _values(config_map: ConfigMapSpec) -> dict[str, bytes]:
    """Returns a config map's text and binary values as bytes, by key."""
    if config_map is None:
        return {}
    texts = {key: text.encode() for key, text in config_map.data.items()}
    return texts | {key: base64.b64decode(text) for key, text in config_map.binary_data.items()}


def _in_files(read: Parsed, namespace: str, kind: str, name: str) -> object:
    """Returns the spec of a config map, or the values of a secret, from the parsed files; None if it is absent."""
    found: Any = next(
        (other for other in read.others if (other.kind.name, other.key) == (kind, (namespace, name))), None
    )
    return found and (found.data if kind == "Secret" else found.spec)
