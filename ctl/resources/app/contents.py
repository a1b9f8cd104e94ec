"""Converts the resources of an app's revision to manifests."""

import base64
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from cloudless.api import rpc
from cloudless.api.v1 import app_pb2
from cloudless.ctl.app import App
from cloudless.ctl.resources.configmap.resource import CONFIGMAP
from cloudless.ctl.resources.standard import to_manifest
from cloudless.errors import NotFound
from cloudless.resources import KINDS, WORKLOAD

if TYPE_CHECKING:
    from cloudless.api.v1 import secret_pb2


def fetch(app: App, name: str, number: int) -> app_pb2.GetAppContentResponse:
    """Fetches the resources of revision `number`; 0 is the current one."""
    request = app_pb2.GetAppContentRequest(namespace=app.namespace, name=name, number=number)
    return rpc.GetAppContent(app.client, request)


def manifests(app: App, content: app_pb2.AppContent) -> dict[str, dict[str, Any]]:
    """Returns a revision's manifests by `kind/name`. Secrets have their values. The manifests name no namespace, so
    that they apply to any."""
    kinds = {kind.singular: kind for kind in (*KINDS, WORKLOAD)}
    found = {}
    for resource in content.resources:
        kind = resource.WhichOneof("resource")
        request = getattr(resource, kind)
        if kind == "stored":
            if request.kind != "ConfigMap":
                continue
            with suppress(NotFound):
                kind, request = "configmap", CONFIGMAP.get(app, request.name)
        if kind != "stored":
            manifest = _secret(request) if kind == "secret" else to_manifest(kinds[kind], request)
            manifest["metadata"].pop("namespace", None)
            found[f"{kind}/{request.metadata.name}"] = manifest
    return found


def _secret(request: secret_pb2.PutSecretRequest) -> dict[str, Any]:
    """Returns the manifest of a secret, with its values in base64."""
    from cloudless.api.v1.convert import from_proto
    from cloudless.core.spec import Metadata
    from cloudless.manifest import encode
    from cloudless.resources.secret.manifest import SecretManifest

    settings = tuple(request.audiences), request.immutable, request.expires_at_ms
    document = SecretManifest("", 0, from_proto(request.metadata, Metadata), request.type, {}, *settings)
    data = {key: base64.b64encode(value).decode() for key, value in sorted(request.data.items())}
    return encode.document(document) | {"data": data}
