"""Tells the user what will happen to the files that workloads copy into their volumes (`copyFrom`), which includes the
small bind mounts of a Compose file. The volume's node compares them, using the same rule as for copying."""

from __future__ import annotations

import base64
import shlex
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from cloudless.api.v1 import control_pb2
from cloudless.archive.digests import upload_digest
from cloudless.core.references import config_map_sources, secret_sources
from cloudless.ctl.app import App
from cloudless.ctl.output import table
from cloudless.errors import CloudlessError, NotFound
from cloudless.wording import listed

if TYPE_CHECKING:
    from cloudless.core.spec import Volume
    from cloudless.manifest import Parsed


def note_changes(app: App, parsed: Parsed) -> None:
    """Changes nothing. Warns about a volume that cannot be queried."""
    lines: dict[str, None] = {}  # workloads that share a volume bring the same files
    for manifest in parsed.manifests:
        namespace, by_name = manifest.metadata.namespace, {each.name: each for each in manifest.spec.volumes}
        for volume in manifest.spec.volumes:
            if (source := volume.persistent) is not None and source.copy_from and source.name:
                digests = dict(_digests(parsed, namespace, by_name[source.copy_from]))
                if digests:
                    lines |= dict.fromkeys(_compared(app, namespace, source.name, manifest.metadata.name, digests))
    for line in lines:
        app.note(line)


def _compared(app: App, namespace: str, name: str, workload: str, digests: Mapping[str, str]) -> Iterator[str]:
    from cloudless.ctl.commands.cp import transfer
    from cloudless.ctl.resources.volume.resource import STUB

    try:
        status = STUB.get(app, namespace, name).status
        if not status.node_id:
            return
        start = control_pb2.CopyStart(namespace=namespace, volume=name, path=f"/{next(iter(digests))}")
        start.compare.workload = workload
        start.compare.digests.update(digests)
        answer = transfer.query(app, start)
    except NotFound:
        return
    except CloudlessError as error:
        yield (
            f"warning: cannot compare your files with volume/{name}: {error.message}. Those that the application has "
            "changed there will not be replaced"
        )
        return
    if answer is None or not answer.HasField("compared"):
        yield (
            f"warning: node/{status.node_id} or the coordinator runs an earlier release and cannot compare your files "
            f"with volume/{name}. Such an agent replaces a file that changed here, even if the application changed it "
            "too; upgrade it first"
        )
        return
    report = answer.compared
    if report.replaced:
        replaced = _listed(report.replaced)
        yield f"note: volume/{name} gets your version of {replaced}, which the application has not changed"
    yield from kept_lines(namespace, name, report.kept)


def kept_lines(namespace: str, name: str, kept: Sequence[str]) -> Iterator[str]:
    if kept:
        first = kept[0]
        yield (
            f"warning: volume/{name} keeps its version of {_listed(kept)}, which the application may have "
            "changed; yours is not copied"
        )
        place = table.safe(shlex.quote(f"volume/{name}:/{first}"))
        yield f"hint: to overwrite it: cloudlessctl -n {namespace} cp FILE {place}; to fetch it, swap the two paths"


def _listed(names: Sequence[str]) -> str:
    return table.safe(listed(names))


def _digests(parsed: Parsed, namespace: str, volume: Volume) -> Iterator[tuple[str, str]]:
    """Yields the path and digest of each file whose content is in the manifests."""
    if volume.config is not None:
        for path, text in volume.config.files.items():
            yield path, upload_digest(text.encode(), volume.config.default_mode)
    default = volume.projected.default_mode if volume.projected is not None else 0
    sources: list[tuple[str, Any]] = [("ConfigMap", each) for each in config_map_sources(volume)]
    for kind, source in sources + [("Secret", each) for each in secret_sources(volume)]:
        values = _values(parsed, kind, (namespace, source.name))
        items = [(item.path, item.key, item.mode) for item in source.items] or [(key, key, 0) for key in values]
        for path, key, mode in items:
            if key in values:
                yield path, upload_digest(values[key], mode or source.default_mode or default)


def _values(parsed: Parsed, kind: str, key: tuple[str, str]) -> Mapping[str, bytes]:
    document: Any = next((each for each in parsed.others if each.kind.name == kind and each.key == key), None)
    if document is None:
        return {}
    if kind == "Secret":
        return dict(document.data)
    texts = {name: text.encode() for name, text in document.spec.data.items()}
    return texts | {name: base64.b64decode(text) for name, text in document.spec.binary_data.items()}
