"""Implements RecoveryKeyService, which registers the sealing part of a recovery key."""

from typing import Final

from cloudless.api.v1 import recovery_copy_pb2 as pb
from cloudless.api.v1.convert import from_proto
from cloudless.backups.control_plane import sealing
from cloudless.backups.control_plane.recovery_key import KEY_BYTES, SealingKey
from cloudless.coordinator.recovery.keys.state import SetRecoveryKey
from cloudless.coordinator.rpc.access import CERTIFIED_ADMIN
from cloudless.coordinator.rpc.backend import BaseHandlers
from cloudless.coordinator.rpc.method import WRITE, Method, Servicer
from cloudless.errors import InvalidArgument


class RecoveryKeys(BaseHandlers):
    async def PutRecoveryKey(self, request: pb.PutRecoveryKeyRequest, context: object) -> pb.PutRecoveryKeyResponse:
        """Validates the key's sealing part, and registers it in place of the key that it replaces."""
        key = from_proto(request.key, SealingKey)
        if not _usable(key):
            raise InvalidArgument(
                f"key needs a valid public_key, verify_key and authentication_key of {KEY_BYTES} bytes each",
                reason="BadRecoveryKey",
                remedy="use `cloudlessctl backup key`",
            )
        await self._backend.write(SetRecoveryKey(key, request.replaces[:64]))
        return pb.PutRecoveryKeyResponse(key_id=key.id)


def _usable(key: SealingKey) -> bool:
    """Returns whether the key can encrypt, and its other keys have the right length."""
    try:
        next(sealing.seal((), key, ""))
    except ValueError:
        return False
    return len(key.verify_key) == len(key.authentication_key) == KEY_BYTES


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["RecoveryKeyService"],
        RecoveryKeys,
        # The key's holder can read the CA, as with a backup.
        (Method("PutRecoveryKey", CERTIFIED_ADMIN, WRITE, "PUT /v1/recovery-key"),),
    ),
)
