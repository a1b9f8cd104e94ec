"""Serves the RPCs of SecretService that manage secrets. Their requests carry values; their responses never do."""

from collections.abc import Callable, Iterator, Mapping
from typing import Final

from cloudless.api.v1 import secret_pb2 as pb
from cloudless.api.v1.convert import from_proto, to_proto
from cloudless.coordinator.access.secrets import audit_api, delivery, key_api, master_keys, proposals, token_api
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.access.secrets.state import DeleteSecret, PutSecret
from cloudless.coordinator.access.secrets.table import TABLE
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.preconditions import expect_revision
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.access import (
    in_filter,
    in_metadata,
    in_namespace,
    namespace_or_default,
    operate,
    operate_visible,
)
from cloudless.coordinator.rpc.backend import Backend, refuse_violations, required
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import READ, WRITE, Method, Servicer
from cloudless.coordinator.rpc.records import listing
from cloudless.coordinator.rpc.records.collection import Collection
from cloudless.coordinator.rpc.request_reading import check_parts, expected_revision
from cloudless.core.model import Role
from cloudless.core.replacing import replace
from cloudless.core.rules.secret import EXPIRY_MS_MAX, audience_violations, validate_secret
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.secret import OPAQUE, Secret, SecretRecord, kept_versions
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import NAME_LENGTH_MAX, is_dns_label, is_dns_name
from cloudless.core.violations import Violation
from cloudless.errors import NotFound

_PARTS_MAX: Final = 5000  # per request, because it is validated on the event loop
_SECRETS: Final = Collection.of(TABLE)


class Secrets:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._envelope = Envelope.of(backend.keyring)

    async def PutSecret(self, request: pb.PutSecretRequest, context: object) -> pb.PutSecretResponse:
        """Creates or replaces a secret, or dry-runs that, and refuses to erase its values with empty data."""
        check_parts(request, _PARTS_MAX)
        wanted, data = _wanted(request, request.type), dict(request.data)
        metadata, _ = self._backend.merged("Secret", wanted.metadata, wanted.audiences)
        wanted = replace(wanted, metadata=metadata)
        # A secret is read without its values, so writing it back must not erase them.
        before = self._backend.state.table(SecretRecord).get((metadata.namespace, metadata.name))
        if not data and before is not None and before.secret.entries:
            what = f"there is no data, and secret {metadata.name} has some"
            refuse_violations((Violation("data", what, "to empty it, delete it first"),))
        refuse_violations(self._violations(wanted, data, before))
        if request.dry_run:
            result, state = self._backend.dry_run(_put(self._backend.state, self._envelope, wanted, data))
        else:
            result = await self._write(lambda state, envelope: _put(state, envelope, wanted, data))
            state = self._backend.state
        return pb.PutSecretResponse(
            secret=_shown(state, wanted, result),
            changed=result.changed,
            removed_audiences=sorted(set(before.secret.audiences) - set(wanted.audiences)) if before else (),
        )

    async def CreateSecret(self, request: pb.CreateSecretRequest, context: object) -> pb.CreateSecretResponse:
        check_parts(request, _PARTS_MAX)
        wanted, data = _wanted(request, request.type or OPAQUE), dict(request.data)
        refuse_violations(self._violations(wanted, data, None))
        if (wanted.metadata.namespace, wanted.metadata.name) in self._backend.state.table(SecretRecord):
            await self._backend.store.read_barrier()  # it may just have been deleted
        result = await self._write(lambda state, envelope: proposals.create_secret(state, envelope, wanted, data))
        return pb.CreateSecretResponse(secret=_shown(self._backend.state, wanted, result))

    async def UpdateSecret(self, request: pb.UpdateSecretRequest, context: object) -> pb.UpdateSecretResponse:
        """Changes an existing secret's settings, and replaces, sets or removes its values if asked."""
        check_parts(request, _PARTS_MAX)
        name, data = required(request.name, "name"), dict(request.data)
        expected = expected_revision(request)

        def update(state: State, envelope: Envelope) -> PutSecret:
            """Validates the requested change against the stored secret, and returns the command that applies it."""
            before = self._find(request.namespace, name)
            expect_revision(before.secret, expected, resource=f"secret {before.secret.metadata.namespace}/{name}")
            wanted = _updated(before.secret, request)
            values = data or None
            if request.set_data or request.remove_keys:
                if data:
                    refuse_violations((Violation("data", "it replaces all values", "omit setData and removeKeys"),))
                kept = proposals.values_to_keep(envelope, before, wanted, now_ms=self._backend.clock.now_ms())
                values = {key: kept[key] for key in kept.keys() - set(request.remove_keys)} | dict(request.set_data)
            refuse_violations(self._violations(wanted, values, before))
            if values is not None:
                return replace(_put(state, envelope, wanted, values), based_on=before.secret.revision)
            return proposals.update_settings(before.secret, wanted, now_ms=self._backend.clock.now_ms())

        await self._backend.store.read_barrier()
        result = await self._write(update)
        secret = _to_proto(self._find(request.namespace, name).secret)
        return pb.UpdateSecretResponse(secret=secret, changed=result.changed)

    async def RollbackSecret(self, request: pb.RollbackSecretRequest, context: object) -> pb.RollbackSecretResponse:
        """Writes an earlier version's values as the secret's current version."""
        name = required(request.name, "name")

        def roll_back(state: State, envelope: Envelope) -> PutSecret:
            """Returns the command that makes the requested earlier version the secret's current one."""
            record, now_ms = self._find(request.namespace, name), self._backend.clock.now_ms()
            return proposals.roll_back(state, envelope, record, request.version, now_ms=now_ms)

        await self._backend.store.read_barrier()
        await self._write(roll_back)
        return pb.RollbackSecretResponse(secret=_to_proto(self._find(request.namespace, name).secret))

    async def ListSecretVersions(
        self, request: pb.ListSecretVersionsRequest, context: object
    ) -> pb.ListSecretVersionsResponse:
        record = self._find(request.namespace, required(request.name, "name"))
        return pb.ListSecretVersionsResponse(versions=[_to_proto(version.secret) for version in kept_versions(record)])

    async def GetSecret(self, request: pb.GetSecretRequest, context: object) -> pb.GetSecretResponse:
        record = self._find(request.namespace, required(request.name, "name"))
        return pb.GetSecretResponse(secret=_to_proto(record.secret))

    async def ListSecrets(self, request: pb.ListSecretsRequest, context: object) -> pb.ListSecretsResponse:
        snapshot, query = self._backend.store.snapshot, listing.query(current(), request, role=Role.OPERATOR)
        page = listing.page(_SECRETS, snapshot, query, request, lambda record: _to_proto(record.secret))
        return pb.ListSecretsResponse(secrets=page.items, next_page_token=page.next_page_token, revision=page.revision)

    async def DeleteSecret(self, request: pb.DeleteSecretRequest, context: object) -> pb.DeleteSecretResponse:
        namespace, name = namespace_or_default(request.namespace), required(request.name, "name")
        if not (is_dns_label(namespace) and is_dns_name(name)):
            raise _missing(namespace, name)
        # The apply function decides whether the secret exists, so a retry gets the result of the first attempt.
        await self._backend.write(DeleteSecret(namespace, name))
        return pb.DeleteSecretResponse()

    async def _write(self, seal: Callable[[State, Envelope], Command]) -> ApplyResult:
        """Proposes the command that `seal` encrypts for the current state, and returns its result."""
        if master_keys.keys_of(self._backend.state).candidate is not None:
            # A migration may have begun. Even a rejected entry would leave values under the former key in the log.
            await self._backend.store.read_barrier()
        return await self._backend.write_prepared(lambda state: seal(state, self._envelope))

    def _violations(
        self, wanted: Secret, data: Mapping[str, bytes] | None, before: SecretRecord | None
    ) -> Iterator[Violation]:
        """Yields the violations in a secret's metadata, values, audiences and expiry. `data` is None if the values are
        unchanged."""
        if data is None:
            yield from validate_metadata(wanted.metadata, dotted=True)
        else:
            yield from validate_secret(wanted.metadata, wanted.type, data, may_be_empty=True)
        yield from audience_violations(wanted.audiences)
        unchanged = before is not None and before.secret.expires_at_ms == wanted.expires_at_ms
        if wanted.expires_at_ms and not unchanged:
            if wanted.expires_at_ms <= self._backend.clock.now_ms():
                yield Violation("expiresAt", "the time is in the past", "give a later time, or none")
            elif wanted.expires_at_ms > EXPIRY_MS_MAX:
                yield Violation("expiresAt", "the time is after the year 9999", "give an earlier time, or none")

    def _find(self, namespace: str, name: str) -> SecretRecord:
        """Returns the stored secret. Raises NotFound (SecretMissing)."""
        namespace = namespace_or_default(namespace)
        found = self._backend.state.table(SecretRecord).get((namespace, name))
        if found is None:
            raise _missing(namespace, name)
        return found


def _wanted(request: pb.CreateSecretRequest | pb.PutSecretRequest, type: str) -> Secret:
    """Returns the secret that the request describes, without its values."""
    metadata = from_proto(request.metadata, Metadata)
    return Secret(
        replace(metadata, namespace=namespace_or_default(metadata.namespace)),
        type,
        audiences=tuple(request.audiences),
        immutable=request.immutable,
        expires_at_ms=request.expires_at_ms,
    )


def _updated(secret: Secret, request: pb.UpdateSecretRequest) -> Secret:
    """Returns the secret with the request's changes to labels, audiences, immutability and expiry."""
    # A misspelt audience must not leave the caller believing that it is gone.
    if unknown := sorted(set(request.remove_audiences) - set(secret.audiences)):
        what, has = f"the secret has no audience {unknown[0][:80]!r}", ", ".join(secret.audiences) or "none"
        refuse_violations((Violation("removeAudiences", what, f"it has {has}"),))
    removed = set(request.remove_labels)
    labels = {key: value for key, value in secret.metadata.labels.items() if key not in removed}
    return replace(
        secret,
        metadata=replace(secret.metadata, labels=labels | dict(request.set_labels)),
        audiences=tuple(sorted({*secret.audiences, *request.add_audiences} - set(request.remove_audiences))),
        immutable=secret.immutable or request.immutable,
        expires_at_ms=request.expires_at_ms if request.HasField("expires_at_ms") else secret.expires_at_ms,
    )


def _put(state: State, envelope: Envelope, wanted: Secret, data: Mapping[str, bytes]) -> PutSecret:
    """Builds the command that stores `wanted` with its values encrypted."""
    return proposals.put_secret(
        state,
        envelope,
        wanted.metadata,
        wanted.type,
        data,
        audiences=wanted.audiences,
        immutable=wanted.immutable,
        expires_at_ms=wanted.expires_at_ms,
    )


def _shown(state: State, wanted: Secret, result: ApplyResult) -> pb.Secret:
    """Returns the secret after a write: the stored one, or `wanted` if it has been deleted since."""
    stored = state.table(SecretRecord).get((wanted.metadata.namespace, wanted.metadata.name))
    return _to_proto(replace(wanted, revision=result.revision) if stored is None else stored.secret)


def _to_proto(secret: Secret) -> pb.Secret:
    return to_proto(secret, pb.Secret)


def _missing(namespace: str, name: str) -> NotFound:
    return NotFound(
        f"secret {name[:NAME_LENGTH_MAX]!r} was not found in namespace {namespace[:NAME_LENGTH_MAX]}",
        reason="SecretMissing",
    )


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["SecretService"],
        Secrets,
        (
            # Key names and sizes reveal something about the values, so reading needs the role that writing needs.
            Method("PutSecret", operate(in_metadata), WRITE, "PUT /v1/secrets/{name}"),
            Method("CreateSecret", operate(in_metadata), WRITE, "POST /v1/secrets"),
            Method("UpdateSecret", operate(in_namespace), WRITE, "PATCH /v1/secrets/{name}"),
            Method("RollbackSecret", operate(in_namespace), WRITE, "POST /v1/secrets/{name}:rollback"),
            Method("ListSecretVersions", operate(in_namespace), READ, "GET /v1/secrets/{name}/versions"),
            Method("GetSecret", operate(in_namespace), READ, "GET /v1/secrets/{name}"),
            Method("ListSecrets", operate_visible(in_filter), READ, "GET /v1/secrets"),
            Method("DeleteSecret", operate(in_namespace), WRITE, "DELETE /v1/secrets/{name}"),
        ),
    ),
    audit_api.SERVICER,
    delivery.SERVICER,
    key_api.SERVICER,
    token_api.SERVICER,
)
