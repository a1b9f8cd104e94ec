"""Secrets as the program sends, lists and shows them: never with their values."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from cloudless.api.v1 import secret_pb2
from cloudless.ctl.app import App
from cloudless.ctl.output.times import instant

if TYPE_CHECKING:
    from cloudless.core.spec import Metadata
    from cloudless.ctl.resources import Query
    from cloudless.manifest import SecretManifest


def put(app: App, metadata: Metadata, type: str, data: Mapping[str, bytes], *, dry_run: bool = False) -> Any:
    """The coordinator's answer."""
    from cloudless.api.v1 import convert

    request = secret_pb2.PutSecretRequest(type=type, data=data, dry_run=dry_run)
    convert.fill(metadata, request.metadata)
    return app.client.call("Secret", "PutSecret", request, write=not dry_run)


def put_all(app: App, manifests: Sequence[SecretManifest], *, dry_run: bool) -> Iterator[tuple[SecretManifest, Any]]:
    """Each secret with the answer. Raises CloudlessError for the first that is refused."""
    for each in manifests:
        yield each, put(app, each.metadata, each.type, each.data, dry_run=dry_run)


def listed(app: App, query: Query) -> tuple[list[Any], int]:
    request = secret_pb2.ListSecretsRequest(
        namespace=query.namespace, all_namespaces=query.all_namespaces, label_selector=query.selector
    )
    return app.client.pages("Secret", "ListSecrets", request, "secrets")


def get(app: App, name: str) -> Any:
    return app.client.call(
        "Secret", "GetSecret", secret_pb2.GetSecretRequest(namespace=app.namespace, name=name)
    ).secret


def delete(app: App, namespace: str, name: str) -> Callable[[], Any]:
    request = secret_pb2.DeleteSecretRequest(namespace=namespace, name=name)
    return lambda: app.client.call("Secret", "DeleteSecret", request, write=True)


def document(secret: Any) -> dict[str, Any]:
    """What is known of it, in the shape of its manifest. It cannot be applied again: it has no values."""
    from cloudless.api.v1.convert import from_proto
    from cloudless.core.spec import Metadata

    made = without_values(from_proto(secret.metadata, Metadata), secret.type)
    made["metadata"] |= {
        "revision": secret.revision,
        "createdAt": instant(secret.created_at_ms),
        "updatedAt": instant(secret.updated_at_ms),
    }
    status = {
        "version": secret.version,
        "entries": [{"key": entry.key, "sizeBytes": entry.size_bytes} for entry in secret.entries],
    }
    return made | {"status": status}


def without_values(metadata: Metadata, type: str) -> dict[str, Any]:
    """The manifest of a secret without its data."""
    from cloudless.manifest.encode import encode
    from cloudless.manifest.schema import API_VERSION

    return {"apiVersion": API_VERSION, "kind": "Secret", "metadata": encode(metadata), "type": type}


def description(secret: Any, now_ms: int) -> Iterator[str]:
    """What `describe` shows."""
    from cloudless.ctl.output.times import age
    from cloudless.ctl.resources.describe import block, labels, pair, rows

    yield pair("Name", secret.metadata.name)
    yield pair("Namespace", secret.metadata.namespace)
    yield pair("Labels", labels(secret.metadata.labels))
    yield pair("Type", secret.type)
    yield pair("Version", f"{secret.version}, changed {age(secret.updated_at_ms, now_ms)} ago")
    cells = [(entry.key, f"{entry.size_bytes} bytes") for entry in secret.entries]
    yield from block("Data", rows(("KEY", "SIZE"), cells))
