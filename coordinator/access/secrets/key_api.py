"""Serves the RPCs of SecretService that show, rotate and migrate the master key. `key_controller` does the work."""

import asyncio
from collections.abc import Callable
from typing import Final

import structlog

from cloudless.api.v1 import secret_pb2 as pb
from cloudless.coordinator.access.secrets import resealing, sealed_keys
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.access.secrets.master_keys import (
    BeginRotation,
    OfferExternalKey,
    keys_of,
    silent_coordinators,
    stale_versions,
)
from cloudless.coordinator.access.secrets.table import master_key_of
from cloudless.coordinator.cluster.keyring import key_id
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.access import CLUSTER_ADMIN
from cloudless.coordinator.rpc.backend import Backend, BaseHandlers
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import READ, WRITE, Method, Servicer
from cloudless.core.access.master_key import SealedKey
from cloudless.core.secret import SecretRecord
from cloudless.errors import CloudlessError, DeadlineExceeded, FailedPrecondition, Unavailable

ANSWER_MARGIN_MS: Final = 15_000  # beyond the timeout of the source
ROTATION_WAIT_MS: Final = 120_000

log = structlog.get_logger(__name__)


class MasterKey(BaseHandlers):
    async def GetMasterKeyInfo(
        self, request: pb.GetMasterKeyInfoRequest, context: object
    ) -> pb.GetMasterKeyInfoResponse:
        backend = self._backend
        state, keys = backend.state, keys_of(backend.state)
        records = state.table(SecretRecord)
        return pb.GetMasterKeyInfoResponse(
            master_key=master_key_of(state),
            source=backend.keyring.source,
            key_id=key_id(keys.external[-1]) if keys.external else "",
            rotated_at_ms=keys.rotated_at_ms,
            rotation_interval_ms=backend.config.master_key.rotation_interval_ms,
            secrets=len(records),
            versions=sum(1 + len(record.history) for record in records.values()) + len(state.table(SealedKey)),
            stale_versions=await asyncio.to_thread(
                lambda: len([*stale_versions(state), *sealed_keys.stale_keys(state)])
            ),
            rotating=keys.rotating,
            migrating=keys.migrating,
            unpurged_coordinators=silent_coordinators(state, keys.purged) if keys.purge_index else (),
            remaining_copies=sorted(f"{report.coordinator_id}: {report.text}" for report in keys.purged if report.text),
            problem=backend.keyring.problem,
            notice=backend.keyring.notice,
        )

    async def RotateMasterKey(self, request: pb.RotateMasterKeyRequest, context: object) -> pb.RotateMasterKeyResponse:
        """Begins a rotation of the master key and waits for it to finish, or raises DeadlineExceeded."""
        backend = self._backend
        if not backend.remembers():
            await _check_readable(backend)
        await backend.write(BeginRotation())
        if not await _until(backend, lambda state: not keys_of(state).rotating, ROTATION_WAIT_MS):
            raise DeadlineExceeded(
                "the rotation has begun and continues, but has not finished",
                reason="RotationUnfinished",
                remedy="`cloudlessctl secret master-key` shows its progress",
            )
        state = backend.state
        secrets = len(state.table(SecretRecord))
        return pb.RotateMasterKeyResponse(master_key=master_key_of(state), secrets=secrets)

    async def MigrateMasterKey(
        self, request: pb.MigrateMasterKeyRequest, context: object
    ) -> pb.MigrateMasterKeyResponse:
        """Begins the migration to another root key, and returns whether one was begun."""
        begun = await migrate(self._backend, actor=current().caller.actor, delete_backups=request.delete_backups)
        return pb.MigrateMasterKeyResponse(begun=begun)


async def migrate(backend: Backend, *, actor: str, delete_backups: bool) -> bool:
    """Makes the key in `master_key.source` the root key, once every coordinator has confirmed it. Returns False if it
    already is. Raises FailedPrecondition (MasterKeyNotShared and others), Corrupt, Unavailable."""
    store = backend.store
    await store.read_barrier()
    key = await backend.keyring.candidate()
    if key in keys_of(backend.state).external:
        return False
    try:
        await _check_readable(backend)
    except Unavailable as error:  # the client would retry Unavailable until its long deadline
        remedy = "name the fabric's present key in master_key.previous_source on every coordinator"
        raise FailedPrecondition(error.message, reason=error.reason, remedy=remedy) from None
    await store.propose(OfferExternalKey(key), actor=actor)

    def decided(state: State) -> bool:
        """Returns whether all coordinators have answered the offer of the key, or the offer was replaced."""
        keys = keys_of(state)
        return keys.candidate != key or not silent_coordinators(state, keys.answers)

    await _until(backend, decided, backend.config.master_key.timeout_ms + ANSWER_MARGIN_MS)
    try:
        await store.propose(BeginRotation(key.check, delete_backups), actor=actor)
    except FailedPrecondition:
        await store.propose(OfferExternalKey(), actor=actor)
        raise
    return True


async def adopt_at_first_start(backend: Backend) -> None:
    """Migrates a new fabric to the configured root key. A failure is logged and leaves the derived key in use, which
    status and doctor report."""
    try:
        await migrate(backend, actor="system/master-key", delete_backups=False)
    except CloudlessError as error:
        log.error("master_key.not_adopted", cause=error.message, remedy="cloudlessctl secret migrate-master-key")


async def _check_readable(backend: Backend) -> None:
    """Checks that all keys can be decrypted, so that a rotation that could not finish never starts."""
    envelope = Envelope.of(backend.keyring)
    for count, key in enumerate(backend.state.table(SecretRecord), 1):
        if (record := backend.state.table(SecretRecord).get(key)) is not None:
            resealing.check_readable(record, envelope)
        if count % 50 == 0:
            await asyncio.sleep(0)
    for count, (_, name) in enumerate(backend.state.table(SealedKey), 1):
        if (sealed := sealed_keys.find(backend.state, name)) is not None:
            try:
                envelope.open_key(sealed)
            except Unavailable as error:
                message = f"{error.message}; {name} in namespace {sealed.namespace} needs it"
                raise Unavailable(message, reason=error.reason, remedy=error.remedy) from None
        if count % 250 == 0:
            await asyncio.sleep(0)


async def _until(backend: Backend, condition: Callable[[State], bool], timeout_ms: int) -> bool:
    """Polls until `condition` holds for the state. Returns False after the timeout."""
    try:
        async with asyncio.timeout(timeout_ms / 1000):
            while not condition(backend.state):  # noqa: ASYNC110 (rare, and a watch would have to survive snapshots)
                await asyncio.sleep(0.05)
    except TimeoutError:
        return False
    return True


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["SecretService"],
    MasterKey,
    (
        Method("GetMasterKeyInfo", CLUSTER_ADMIN, READ, "GET /v1/secrets:master-key"),
        Method("RotateMasterKey", CLUSTER_ADMIN, WRITE, "POST /v1/secrets:rotate-master-key"),
        Method("MigrateMasterKey", CLUSTER_ADMIN, WRITE, "POST /v1/secrets:migrate-master-key"),
    ),
)
