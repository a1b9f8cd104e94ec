"""SecretService. Its requests carry secret values; its responses never do."""

# ruff: noqa: N802 (gRPC names the handlers)

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

import structlog

from cloudless.api.v1 import secret_pb2
from cloudless.api.v1.convert import from_proto, to_proto
from cloudless.coordinator.core.preconditions import DECIDED_BEFORE
from cloudless.coordinator.core.state import State
from cloudless.coordinator.resources.secret import delivery, proposals
from cloudless.coordinator.resources.secret.encryption import Envelope
from cloudless.coordinator.resources.secret.state import DeleteSecret
from cloudless.coordinator.resources.secret.table import TABLE, master_key_of
from cloudless.coordinator.rpc import listing
from cloudless.coordinator.rpc.access import (
    CLUSTER_ADMIN,
    in_filter,
    in_metadata,
    in_namespace,
    namespace_or_default,
    operate,
    operate_visible,
)
from cloudless.coordinator.rpc.backend import Backend, refuse_violations, required
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.collection import Collection
from cloudless.coordinator.rpc.method import READ, WRITE, Method, Servicer
from cloudless.core import selectors
from cloudless.core.labels import NAME_LENGTH_MAX, is_dns_label, is_dns_name
from cloudless.core.model import Role
from cloudless.core.replacing import replace
from cloudless.core.secret import Secret, SecretRecord
from cloudless.core.secret_rules import validate_secret
from cloudless.core.spec import Metadata
from cloudless.core.violations import Violation
from cloudless.errors import Conflict, NotFound

log = structlog.get_logger(__name__)

_ATTEMPTS: Final = 5
_SECRETS: Final = Collection.of(TABLE)


class Secrets:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._envelope = Envelope(backend.signer.derive)

    async def PutSecret(self, request: Any, context: Any) -> Any:
        metadata = from_proto(request.metadata, Metadata)
        metadata = replace(metadata, namespace=namespace_or_default(metadata.namespace))
        data = dict(request.data)
        # A secret is read without its values, so writing it back must not erase them.
        before = self._backend.state.table(SecretRecord).get((metadata.namespace, metadata.name))
        if not data and before is not None and before.secret.entries:
            what = f"there is no data, and secret {metadata.name} has some"
            refuse_violations((Violation("data", what, "to empty it, delete it first"),))
        refuse_violations(validate_secret(metadata, request.type, data, may_be_empty=True))
        if request.dry_run:
            state = self._backend.state
            command = proposals.put_secret(state, self._envelope, metadata, request.type, data)
            return secret_pb2.PutSecretResponse(
                secret=_to_proto(command.secret), changed=proposals.change(state, command)
            )
        result = await self._write(
            lambda state, envelope: proposals.put_secret(state, envelope, metadata, request.type, data)
        )
        stored = self._backend.state.table(SecretRecord).get((metadata.namespace, metadata.name))
        shown = stored.secret if stored is not None else Secret(metadata, request.type, revision=result.revision)
        return secret_pb2.PutSecretResponse(secret=_to_proto(shown), changed=result.changed)

    async def GetSecret(self, request: Any, context: Any) -> Any:
        record = self._find(request.namespace, required(request.name, "name"))
        return secret_pb2.GetSecretResponse(secret=_to_proto(record.secret))

    async def ListSecrets(self, request: Any, context: Any) -> Any:
        snapshot, caller = self._backend.store.snapshot, current().caller
        namespace, every = namespace_or_default(request.namespace), bool(request.all_namespaces)
        query = listing.Query(
            selector=selectors.parse(request.label_selector),
            visible=lambda of: caller.may(Role.OPERATOR, of) if every else of == namespace,
            where=listing.everything,
            digest=f"{every or namespace}/{request.label_selector}"[:200],
        )
        page = listing.page(
            _SECRETS,
            snapshot.state,
            index=snapshot.index,
            query=query,
            page_size=request.page_size,
            page_token=request.page_token,
            render=lambda record: _to_proto(record.secret),
        )
        return secret_pb2.ListSecretsResponse(
            secrets=page.items, next_page_token=page.next_page_token, revision=page.revision
        )

    async def DeleteSecret(self, request: Any, context: Any) -> Any:
        namespace, name = namespace_or_default(request.namespace), required(request.name, "name")
        if not (is_dns_label(namespace) and is_dns_name(name)):
            raise _missing(namespace, name)
        # Whether it is there is for the log to say: a repeat of the call gets the first answer.
        await self._backend.write(DeleteSecret(namespace, name))
        return secret_pb2.DeleteSecretResponse()

    async def RotateMasterKey(self, request: Any, context: Any) -> Any:
        await self._write(proposals.rotate_master_key)
        state = self._backend.state
        master_key, secrets = master_key_of(state), len(state.table(SecretRecord))
        log.warning("security.master_key_rotated", master_key=master_key, secrets=secrets)
        return secret_pb2.RotateMasterKeyResponse(master_key=master_key, secrets=secrets)

    async def _write(self, seal: Callable[[State, Envelope], Any]) -> Any:
        """Proposes the command that `seal` makes of the present state; where that has changed meanwhile, again."""
        for attempt in range(_ATTEMPTS):
            try:
                return await self._backend.write(
                    seal(self._backend.state, self._envelope), suffix=f"#{attempt}" if attempt else ""
                )
            except Conflict as error:
                if error.reason != DECIDED_BEFORE or attempt == _ATTEMPTS - 1:
                    raise
        raise AssertionError("unreachable")

    def _find(self, namespace: str, name: str) -> SecretRecord:
        namespace = namespace_or_default(namespace)
        found = self._backend.state.table(SecretRecord).get((namespace, name))
        if found is None:
            raise _missing(namespace, name)
        return found


def _to_proto(secret: Secret) -> Any:
    return to_proto(secret, secret_pb2.Secret)


def _missing(namespace: str, name: str) -> NotFound:
    return NotFound(
        f"secret {name[:NAME_LENGTH_MAX]!r} was not found in namespace {namespace[:NAME_LENGTH_MAX]}",
        reason="SecretMissing",
    )


SERVICERS: Final = (
    Servicer(
        secret_pb2.DESCRIPTOR.services_by_name["SecretService"],
        Secrets,
        (
            # Key names and sizes reveal something about the values, so reading needs the role that writing needs.
            Method("PutSecret", operate(in_metadata), WRITE, "PUT /v1/secrets/{name}"),
            Method("GetSecret", operate(in_namespace), READ, "GET /v1/secrets/{name}"),
            Method("ListSecrets", operate_visible(in_filter), READ, "GET /v1/secrets"),
            Method("DeleteSecret", operate(in_namespace), WRITE, "DELETE /v1/secrets/{name}"),
            Method("RotateMasterKey", CLUSTER_ADMIN, WRITE, "POST /v1/secrets:rotate-master-key"),
        ),
    ),
    delivery.SERVICER,
)
