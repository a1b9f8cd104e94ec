"""Builds the requests that write documents: one by one, in batches, or as an app."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2, convert
from cloudless.core.syntax.labels import APP, COMPOSE_UPLOAD
from cloudless.errors import InvalidArgument
from cloudless.resources import NAMESPACE, WORKLOAD

if TYPE_CHECKING:
    from cloudless.api.v1 import app_pb2, configmap_pb2
    from cloudless.manifest import Source
    from cloudless.resources.document import Document

# The log entry has the resources twice, once in the revision's secret, and etcd takes entries of 1.5 MB.
_INLINE_BYTES_MAX: Final = 512 * 2**10
BATCH_MAX: Final = 500
BATCH_BYTES_MAX: Final = 3 * 2**20  # below the transport's 4 MiB


def workload_batches(
    documents: Sequence[Any], *, dry_run: bool, erase_data: bool = False
) -> Iterator[control_pb2.ApplyWorkloadsRequest]:
    """Yields the requests that apply the workloads in order, each within the limits of count and size."""
    batch = control_pb2.ApplyWorkloadsRequest(dry_run=dry_run, erase_data=erase_data)
    size = 0
    for document in documents:
        message = control_pb2.WorkloadManifest()
        convert.fill(document.metadata, message.metadata)
        convert.fill(document.spec, message.spec)
        bytes_more = message.ByteSize()
        if batch.workloads and (len(batch.workloads) >= BATCH_MAX or size + bytes_more > BATCH_BYTES_MAX):
            yield batch
            batch, size = control_pb2.ApplyWorkloadsRequest(dry_run=dry_run, erase_data=erase_data), 0
        batch.workloads.append(message)
        size += bytes_more
    if batch.workloads:
        yield batch


def put_request(document: Document, *, verb: str = "Put") -> Any:
    """Builds the request that writes a document, which has a field for each field of the document."""
    values = {field.name: getattr(document, field.name) for field in dataclasses.fields(document)}
    del values["file"], values["line"]
    parts = {name: values.pop(name) for name in list(values) if dataclasses.is_dataclass(values[name])}
    request = getattr(rpc, f"{verb}{document.kind.name}").request(**values)
    for name, part in parts.items():
        convert.fill(part, getattr(request, name))
    return request


def manifests_source(origin: str, sources: Sequence[Source]) -> app_pb2.AppSource:
    from cloudless.api.v1 import app_pb2

    def text(path: str) -> str:  # a path need not be UTF-8
        return path.encode(errors="replace").decode()

    files = {
        text(source.name): source.data if isinstance(source.data, bytes) else source.data.encode() for source in sources
    }
    return app_pb2.AppSource(type="manifests", origin=text(origin), files=files)


def app_request(
    name: str,
    namespace: str,
    documents: Sequence[Document],
    source: app_pb2.AppSource,
    *,
    stored: Iterable[tuple[str, str]] = (),
) -> tuple[app_pb2.ApplyAppRequest, list[configmap_pb2.PutConfigMapRequest]]:
    """Returns an app's ApplyApp request, and the PutConfigMapRequests of large uploads. Send those first, after a dry
    run of the request has passed; each is named after its content, so it changes nothing that runs.

    `stored`: the kind and name of each resource that belongs to the app and stays as it is. An App document with this
    name gives the app's settings. Raises InvalidArgument (BadManifest) for a kind that no app can own.
    """
    from cloudless.api.v1 import app_pb2  # it loads the messages of every kind
    from cloudless.resources.app.model import MEMBER_KINDS

    request = app_pb2.ApplyAppRequest(metadata={"name": name, "namespace": namespace}, content={"source": source})
    resources = request.content.resources
    for document in documents:
        kind: Any = document.kind
        if kind is WORKLOAD:
            workload = resources.add().workload
            convert.fill(document.metadata, workload.metadata)
            convert.fill(document.body()["spec"], workload.spec)
        elif kind.name in MEMBER_KINDS:
            resources.add(**{kind.singular: put_request(document)})
        elif kind.name == "App" and document.key == (namespace, name):
            convert.fill(document.metadata, request.metadata)
            spec = put_request(document).spec
            if spec.HasField("updates"):
                request.content.updates.CopyFrom(spec.updates)
            if source.type != "compose":  # a Compose file has no other settings, so they stay
                request.spec.CopyFrom(spec)
        elif kind is not NAMESPACE:
            raise InvalidArgument(
                f"{document.file}:{document.line}: {kind.singular}/{document.metadata.name} cannot be part of an app",
                reason="BadManifest",
                remedy="move it to a file of its own, and apply that with `cloudlessctl apply -f`",
            )
    resources.extend(app_pb2.AppResource(stored={"kind": kind, "name": member}) for kind, member in stored)
    return request, _take_uploads(request)


def _take_uploads(request: app_pb2.ApplyAppRequest) -> list[configmap_pb2.PutConfigMapRequest]:
    """Replaces the largest uploaded config maps by references until the request fits, and returns their puts."""
    candidates = [
        resource for resource in request.content.resources if COMPOSE_UPLOAD in resource.configmap.metadata.labels
    ]
    excess_bytes, uploads = request.ByteSize() - _INLINE_BYTES_MAX, []
    for resource in sorted(candidates, key=lambda candidate: -candidate.ByteSize()):
        if excess_bytes <= 0:
            break
        excess_bytes -= resource.ByteSize()
        upload = type(resource.configmap)()
        upload.CopyFrom(resource.configmap)
        upload.metadata.labels[APP] = request.metadata.name
        uploads.append(upload)
        resource.stored.kind, resource.stored.name = "ConfigMap", upload.metadata.name
    return uploads
