"""Opens the secret of an external S3 bucket, for a node that stores snapshots there."""

from __future__ import annotations

import codecs
from collections.abc import Mapping
from typing import Final

from cloudless.api.v1.volume_task_pb2 import OpenVolumeTaskResponse
from cloudless.backups.control_plane.remote import PASSWORD_LENGTH_MIN
from cloudless.backups.repository.about import external_key
from cloudless.coordinator.access.secrets.access_tokens import refuse_expired
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.core.state import State
from cloudless.core.secret import SecretRecord
from cloudless.core.storage.bucket_access import REGION
from cloudless.errors import FailedPrecondition
from cloudless.resources.volume.policy import SnapshotDestination

_REQUIRED: Final = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "PASSWORD")


def credentials(
    state: State, envelope: Envelope, namespace: str, to: SnapshotDestination, *, now_ms: int
) -> dict[str, bytes]:
    """Raises FailedPrecondition, and the errors of `Envelope.open`."""
    record, what = state.table(SecretRecord).get((namespace, to.secret)), f"secret {namespace}/{to.secret}"
    remedy = f"cloudlessctl secret create generic {to.secret} -n {namespace}, with {', '.join(_REQUIRED)}"
    if record is None:
        raise FailedPrecondition(f"{what} does not exist", reason="SecretMissing", remedy=remedy)
    if record.secret.audiences:
        raise FailedPrecondition(f"{what} is only for its audiences", reason="SecretWrongAudience", remedy=remedy)
    refuse_expired(record.secret, now_ms=now_ms)
    return credentials_of(envelope.open(record), what, remedy=remedy)


def credentials_of(data: Mapping[str, bytes], what: str, *, remedy: str) -> dict[str, bytes]:
    """A secret's values without what editors add to a file, which must not change the key of the snapshots. Raises
    FailedPrecondition."""
    values = {key: value.removeprefix(codecs.BOM_UTF8).strip() for key, value in data.items()}
    if lacking := [key for key in _REQUIRED if not values.get(key)]:
        raise FailedPrecondition(f"{what} has no {', '.join(lacking)}", reason="BadCredentials", remedy=remedy)
    if len(values["PASSWORD"]) < PASSWORD_LENGTH_MIN or values["PASSWORD"] == values["AWS_SECRET_ACCESS_KEY"]:
        raise FailedPrecondition(
            f"PASSWORD in {what} must have at least {PASSWORD_LENGTH_MIN} characters, and differ from the secret "
            "access key",
            reason="WeakPassword",
            remedy="generate one with `openssl rand -hex 24`",
        )
    return values


def opened(to: SnapshotDestination, repository: str, values: Mapping[str, bytes]) -> OpenVolumeTaskResponse:
    """`values` are from `credentials`. Call it in a thread: deriving the key takes a while."""
    text = {key: values.get(key, b"").decode(errors="replace") for key in (*_REQUIRED[:2], "CA_PEM")}
    return OpenVolumeTaskResponse(
        repository_key=external_key(values["PASSWORD"], repository),
        endpoint=to.endpoint.rstrip("/"),
        region=to.region or REGION,
        bucket=to.bucket,
        prefix=f"{to.prefix.rstrip('/')}/{repository}/".lstrip("/"),
        access_key_id=text["AWS_ACCESS_KEY_ID"],
        secret_access_key=text["AWS_SECRET_ACCESS_KEY"],
        ca_pem=text["CA_PEM"],
    )
