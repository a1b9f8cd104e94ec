"""Implements OffsiteService."""

import contextlib
import functools
import secrets
from collections.abc import Iterator, Mapping
from typing import Final

from cloudless.aio import work_pool
from cloudless.api.v1 import offsite_pb2 as pb
from cloudless.api.v1.convert import from_proto, to_proto
from cloudless.coordinator.access.secrets import destinations
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.apps.core import members
from cloudless.coordinator.apps.offsite import backups, coverage
from cloudless.coordinator.apps.offsite.read_back import read_back_now
from cloudless.coordinator.apps.offsite.state import (
    KEY_PREFIX,
    RecordSavedApps,
    RecordSavedCopies,
    SetOffsiteTarget,
    stored_credentials,
)
from cloudless.coordinator.backup.upload import in_daemon_thread
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.access import CERTIFIED_ADMIN, CLUSTER_ADMIN, CLUSTER_VIEWER
from cloudless.coordinator.rpc.backend import BaseHandlers, refuse_violations
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import READ, WRITE, Method, Servicer
from cloudless.coordinator.volumes.core.generations import may_follow_former
from cloudless.coordinator.volumes.core.protection import (
    KEEP_DAYS,
    KEEP_DAYS_MAX,
    OFFSITE_RECENT,
    OffsiteTarget,
    SavedApp,
    protection_of,
)
from cloudless.coordinator.volumes.core.snapshots import own_snapshots
from cloudless.coordinator.volumes.snapshots import default_snapshots
from cloudless.core.replacing import replace
from cloudless.core.secret import SecretRecord
from cloudless.core.violations import Violation
from cloudless.errors import CloudlessError, Corrupt, FailedPrecondition
from cloudless.resources.app.model import App
from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volume.policy import SnapshotPolicy, destination_violations, policy_violations
from cloudless.resources.volumesnapshot.model import SnapshotPhase
from cloudless.s3 import probe
from cloudless.s3.endpoint import S3Directory
from cloudless.wording import counted, listed

_BUCKET: Final = "BUCKET"  # beside the credentials: the endpoint and bucket that they are for
_CHANGED: Final = (
    "the password has changed, so everything is uploaded again. Without this fabric, the copies that were made until "
    "now need the earlier password: keep it for as long as you keep them"
)
_SHARED: Final = (
    "the password is also in the secret {}, whose users and nodes can therefore take control of the fabric; give the "
    "target a password of its own"
)
_EXTERNAL_KEY: Final = "no copy has the external master key, which a restore of the whole fabric needs; keep it too"


def violations(target: OffsiteTarget) -> Iterator[Violation]:
    yield from destination_violations(replace(target.destination, secret="unused"), "target")  # noqa: S106
    for violation in policy_violations(SnapshotPolicy(schedule=target.schedule), None, None):
        yield Violation("target.schedule", violation.message, violation.remedy)
    if not 0 <= target.keep_days <= KEEP_DAYS_MAX:
        yield Violation("target.keepDays", f"{target.keep_days} is out of range", f"use 1 to {KEEP_DAYS_MAX}")


def setting(state: State, envelope: Envelope, target: OffsiteTarget, given: Mapping[str, bytes]) -> SetOffsiteTarget:
    """Returns the command that sets the off-site target, with its sealed credentials. A new password gets credentials
    of its own, so that the fabric can still read the earlier snapshots. New keys replace the old ones for all of the
    bucket's snapshots."""
    to = target.destination
    values = {**given, _BUCKET: f"{to.endpoint.rstrip('/')}/{to.bucket}".encode()}
    stored = {sealed.name: destinations.unsealed(envelope, sealed) for sealed in stored_credentials(state)}
    renewed = {
        name: {**values, "PASSWORD": old["PASSWORD"]} for name, old in stored.items() if old[_BUCKET] == values[_BUCKET]
    }
    current = next((name for name, secret in renewed.items() if secret == values), KEY_PREFIX + secrets.token_hex(8))
    return SetOffsiteTarget(
        replace(target, destination=replace(to, secret=current)),
        tuple(
            destinations.sealed(state, envelope, name, secret) for name, secret in (renewed | {current: values}).items()
        ),
        tuple(name for name, old in stored.items() if old["PASSWORD"] != values["PASSWORD"]),
    )


def shortening(before: State, after: State) -> str:
    """Describes what the shorter retention of the second state's target deletes; empty if it is not shorter."""
    old, new = protection_of(before).offsite, protection_of(after).offsite
    if old is None or new is None or (days := new.keep_days or KEEP_DAYS) >= (old_days := old.keep_days or KEEP_DAYS):
        return ""
    expiring = []
    for volume in before.table(PersistentVolume).values():
        ready = [snapshot for snapshot in own_snapshots(before, volume) if snapshot.status.phase is SnapshotPhase.READY]
        kept, keeps = (default_snapshots.daily(state, volume, ready) for state in (before, after))
        expiring += [snapshot for snapshot in ready[:-OFFSITE_RECENT] if snapshot in kept and snapshot not in keeps]
    names = listed(sorted({f"{snapshot.metadata.namespace}/{snapshot.spec.volume}" for snapshot in expiring}))
    now = f"{counted(len(expiring), 'snapshot')} of {names} now" if expiring else "none of a volume yet"
    return f"the retention falls from {old_days} to {counted(days, 'day')}, which deletes older snapshots: {now}"


class Offsite(BaseHandlers):
    async def PutOffsiteTarget(
        self, request: pb.PutOffsiteTargetRequest, context: object
    ) -> pb.PutOffsiteTargetResponse:
        """Tests the bucket, stores the off-site target with its credentials, and starts a read-back."""
        backend, target = self._backend, from_proto(request.target, OffsiteTarget)
        refuse_violations(violations(target))
        await backend.store.read_barrier()
        state, envelope = backend.state, Envelope.of(backend.keyring)
        before = protection_of(state).offsite or protection_of(state).suspended
        covers_all = request.cover_all if request.HasField("cover_all") else bool(before and before.covers_all)
        target = replace(target, covers_all=covers_all)
        earlier = destinations.credentials(state, envelope, "", before.destination, now_ms=0) if before else {}
        # Keys are never sent to another server than the one that they were given for.
        keeps = request.keep_credentials and before and before.destination.endpoint == target.destination.endpoint
        merged = {**(earlier if keeps else {}), **request.credentials}
        values = destinations.given({name: value for name, value in merged.items() if value})

        def try_bucket() -> str:
            """Tests that the target's bucket can be used, and returns the probe's message."""
            with contextlib.closing(S3Directory(destinations.location(target.destination, values))) as directory:
                return probe.try_directory(directory)

        try:
            warnings = [await in_daemon_thread(try_bucket)]
        except CloudlessError as error:  # under another class, a client would retry it, or blame its own role
            raise FailedPrecondition(
                f"{error.message}; nothing was changed", reason=error.reason, remedy=error.remedy
            ) from None
        changed = sorted(name for name in {*values, *earlier} - {_BUCKET} if values.get(name) != earlier.get(name))
        if before is not None:
            warnings.append(_CHANGED if "PASSWORD" in changed else "")
        if target.covers_all:
            warnings += await work_pool.run(current().caller.share, self._exposures, state, values["PASSWORD"])
        await backend.write_prepared(lambda state: setting(state, envelope, target, values))
        warnings.append(shortening(state, backend.state))
        await read_back_now(backend)
        return pb.PutOffsiteTargetResponse(
            warnings=filter(None, warnings), changed_credentials=changed if before else ()
        )

    def _exposures(self, state: State, password: bytes) -> list[str]:
        """Returns warnings about the control plane's copy: who else can open it, and what else it needs."""
        envelope, sharing = Envelope.of(self._backend.keyring), []
        for key, record in sorted(state.table(SecretRecord).items()):
            with contextlib.suppress(CloudlessError):
                if any(password in value for value in envelope.open(record).values()):
                    sharing.append("/".join(key))
        return [
            _SHARED.format(listed(sharing)) if sharing else "",
            _EXTERNAL_KEY if self._backend.config.master_key.source else "",
        ]

    async def DeleteOffsiteTarget(
        self, request: pb.DeleteOffsiteTargetRequest, context: object
    ) -> pb.DeleteOffsiteTargetResponse:
        """Unsets the fabric's off-site target, without deleting anything in its bucket."""
        await self._backend.write(SetOffsiteTarget())
        return pb.DeleteOffsiteTargetResponse()

    async def ReadBackOffsiteTarget(
        self, request: pb.ReadBackOffsiteTargetRequest, context: object
    ) -> pb.ReadBackOffsiteTargetResponse:
        """Marks all saved apps and copies to be verified again and reads the bucket back, if there is one."""
        await self._backend.store.read_barrier()
        if (protection := protection_of(self._backend.state)).offsite is not None:
            unread = tuple(replace(app, digest="", failure="") for app in protection.saved_apps)
            await self._backend.write(RecordSavedApps(protection.offsite.since_ms, unread))  # `saving` reads these back
            for kind in sorted({copy.kind for copy in protection.saved_copies}):  # and `copying` these
                await self._backend.write(RecordSavedCopies(protection.offsite.since_ms, kind), suffix=f"#{kind}")
            await read_back_now(self._backend)
        return pb.ReadBackOffsiteTargetResponse()

    async def GetOffsiteStatus(
        self, request: pb.GetOffsiteStatusRequest, context: object
    ) -> pb.GetOffsiteStatusResponse:
        """Returns the target, its coverage and its saved apps and copies; without one, its suspension."""
        state = self._backend.state
        if (target := protection_of(state).offsite) is None:
            return self._suspension(state)
        response = pb.GetOffsiteStatusResponse()
        if not request.omit_coverage:
            response = await work_pool.run(current().caller.share, self._coverage, state, target)
        response.target.CopyFrom(to_proto(target, pb.OffsiteTarget))
        response.apps.extend(to_proto(replace(app, digest=""), pb.SavedApp) for app in protection_of(state).saved_apps)
        for copy in protection_of(state).saved_copies:
            response.copies.append(to_proto(replace(copy, digest=copy.digest if copy.name else ""), pb.SavedCopy))
        return response

    def _suspension(self, state: State) -> pb.GetOffsiteStatusResponse:
        """Returns the status of a target that a restore has suspended; an empty one if there is none."""
        record, index = protection_of(state), self._backend.store.snapshot.index
        if record.suspended is None:
            return pb.GetOffsiteStatusResponse()
        former = (node.id for node in state.nodes.values() if node.enrolled_at_ms <= record.restored_from_ms)
        absent = set(former) - self._backend.hub.connected()
        return pb.GetOffsiteStatusResponse(
            suspended=to_proto(record.suspended, pb.OffsiteTarget),
            restored_from_ms=record.restored_from_ms,
            lost_nodes=sorted(node_id for node_id in absent if may_follow_former(state, node_id, index=index)),
            images=sorted({image.name for image in coverage.used_images(state)}),
        )

    def _coverage(self, state: State, target: OffsiteTarget) -> pb.GetOffsiteStatusResponse:
        """Returns which data the target covers, comparing each app's saved copy with its present state."""
        envelope, key = Envelope.of(self._backend.keyring), self._backend.keyring.derive(backups.DIGEST_PURPOSE)
        resources_in = functools.cache(functools.partial(members.resources_in, state))

        def is_current(app: App, saved: SavedApp) -> bool:
            """Returns whether the app's saved copy matches its present state, or the app is down."""
            present = resources_in(app.metadata.namespace)
            with contextlib.suppress(FailedPrecondition, Corrupt):  # the next attempt to copy it reports that
                is_down = backups.is_down(app, present)
                return is_down or backups.matches(backups.backup_of(state, envelope, app, present), saved.digest, key)
            return False

        return coverage.of(state, target, is_current)


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["OffsiteService"],
        Offsite,
        (
            # The caller's password opens the secrets of every app from then on, like a backup.
            Method("PutOffsiteTarget", CERTIFIED_ADMIN, WRITE, "PUT /v1/offsite"),
            Method("DeleteOffsiteTarget", CLUSTER_ADMIN, WRITE, "DELETE /v1/offsite"),
            Method("ReadBackOffsiteTarget", CLUSTER_ADMIN, WRITE, "POST /v1/offsite:readBack"),
            Method("GetOffsiteStatus", CLUSTER_VIEWER, READ, "GET /v1/offsite"),
        ),
    ),
)
