"""Builds the request that applies an app, for the CLI, the console and the follower of a git repository."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any, Final

from cloudless.api.v1 import app_pb2, convert
from cloudless.client._writes import put_call
from cloudless.core.syntax.labels import APP, COMPOSE_UPLOAD
from cloudless.errors import InvalidArgument
from cloudless.resources import NAMESPACE, WORKLOAD
from cloudless.resources.app.model import MEMBER_KINDS

if TYPE_CHECKING:
    from cloudless.resources.document import Document

# The log entry has the resources twice, once in the revision's secret, and etcd takes entries of 1.5 MB.
_INLINE_BYTES_MAX: Final = 512 * 2**10


def app_request(
    name: str,
    namespace: str,
    documents: Sequence[Document],
    source: app_pb2.AppSource,
    *,
    stored: Iterable[tuple[str, str]] = (),
) -> tuple[app_pb2.ApplyAppRequest, list[Any]]:
    """The request, and the PutConfigMapRequests of large uploads. Send those first, after a dry run of the request has
    passed; each is named after its content, so it changes nothing that runs.

    `stored`: the kind and name of each resource that belongs to the app and stays as it is. An App document with this
    name gives the app's settings. Raises InvalidArgument (BadManifest) for a kind that no app can own.
    """
    request = app_pb2.ApplyAppRequest(metadata={"name": name, "namespace": namespace}, content={"source": source})
    resources = request.content.resources
    for document in documents:
        kind: Any = document.kind
        if kind is WORKLOAD:
            workload = resources.add().workload
            convert.fill(document.metadata, workload.metadata)
            convert.fill(document.body()["spec"], workload.spec)
        elif kind.name in MEMBER_KINDS:
            resources.add(**{kind.singular: put_call(document).request})
        elif kind.name == "App" and document.key == (namespace, name):
            convert.fill(document.metadata, request.metadata)
            spec = put_call(document).request.spec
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
    resources.extend(app_pb2.AppResource(stored={"kind": kind, "name": each}) for kind, each in stored)
    return request, _take_uploads(request)


def _take_uploads(request: app_pb2.ApplyAppRequest) -> list[Any]:
    candidates = [each for each in request.content.resources if COMPOSE_UPLOAD in each.configmap.metadata.labels]
    excess_bytes, uploads = request.ByteSize() - _INLINE_BYTES_MAX, []
    for resource in sorted(candidates, key=lambda each: -each.ByteSize()):
        if excess_bytes <= 0:
            break
        excess_bytes -= resource.ByteSize()
        upload = type(resource.configmap)()
        upload.CopyFrom(resource.configmap)
        upload.metadata.labels[APP] = request.metadata.name
        uploads.append(upload)
        resource.stored.CopyFrom(app_pb2.AppMember(kind="ConfigMap", name=upload.metadata.name))
    return uploads
