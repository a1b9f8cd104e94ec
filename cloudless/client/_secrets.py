"""Writes secrets, issues access tokens, and reads values with them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from cloudless.client import _writes
from cloudless.client._calls.rpcs import call
from cloudless.client._calls.steps import Steps, milliseconds
from cloudless.client._collection import Collection
from cloudless.core.secret import OPAQUE, Secret
from cloudless.core.spec import Metadata
from cloudless.errors import InvalidArgument
from cloudless.resources.secret.manifest import SecretManifest


def put(
    secrets: Collection[Secret],
    name: str,
    namespace: str | None,
    data: Mapping[str, str | bytes],
    audiences: Sequence[str],
) -> Steps[Secret]:
    """Creates or replaces an opaque secret with these values and audiences, and returns its record."""

    if isinstance(audiences, str):
        raise InvalidArgument("audiences is one string", remedy="give a list of names")
    values = {key: value.encode() if isinstance(value, str) else value for key, value in data.items()}
    metadata = Metadata(name, secrets.namespace_of(namespace))
    document = SecretManifest("this request", 0, metadata, OPAQUE, values, audiences=tuple(audiences))
    return (yield from _writes.put_document(secrets, document))


def create_token(name: str, namespace: str, audience: str, ttl_s: float, max_uses: int) -> Steps[str]:
    ttl_ms = milliseconds(ttl_s, "ttl_s")
    response = yield call(
        "GenerateAccessToken", namespace=namespace, name=name, audience=audience, ttl_ms=ttl_ms, max_uses=max_uses
    )
    return str(response.token)


def read(name: str) -> Steps[dict[str, bytes]]:
    """Yields the call that reads the secret's values, and returns them by key."""
    return dict((yield call("GetSecretValue", name=name)).data)
