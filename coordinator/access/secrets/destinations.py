"""Opens the credentials of an external S3 bucket: a secret, or those that the coordinators keep sealed."""

import codecs
import dataclasses
from collections.abc import Mapping
from typing import Final

from cloudless.api.v1.secret_pb2 import SecretData
from cloudless.api.v1.volume_task_pb2 import OpenVolumeTaskResponse
from cloudless.backups.control_plane.remote import PASSWORD_LENGTH_MIN
from cloudless.backups.repository.about import external_key
from cloudless.coordinator.access.secrets import sealed_keys
from cloudless.coordinator.access.secrets.access_tokens import refuse_expired
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.access.secrets.table import master_key_of
from cloudless.coordinator.core.state import State
from cloudless.core.access.master_key import SealedKey
from cloudless.core.secret import SecretRecord
from cloudless.core.storage.bucket_access import REGION
from cloudless.errors import FailedPrecondition
from cloudless.resources.volume.policy import SnapshotDestination
from cloudless.s3.endpoint import S3Location

_REQUIRED: Final = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "PASSWORD")
_GIVEN_BYTES_MAX: Final = 64 * 2**10


def credentials(
    state: State, envelope: Envelope, namespace: str, to: SnapshotDestination, *, now_ms: int
) -> dict[str, bytes]:
    """Returns a destination's decrypted credentials. Raises FailedPrecondition, and the errors of `Envelope.open`."""
    if to.is_sealed:
        if (key := sealed_keys.find(state, to.secret)) is None:
            raise FailedPrecondition("the credentials of the bucket were removed", reason="SecretMissing")
        return unsealed(envelope, key)
    record, what = state.table(SecretRecord).get((namespace, to.secret)), f"secret {namespace}/{to.secret}"
    remedy = f"cloudlessctl secret create generic {to.secret} -n {namespace}, with {', '.join(_REQUIRED)}"
    if record is None:
        raise FailedPrecondition(f"{what} does not exist", reason="SecretMissing", remedy=remedy)
    if record.secret.audiences:
        raise FailedPrecondition(f"{what} is only for its audiences", reason="SecretWrongAudience", remedy=remedy)
    refuse_expired(record.secret, now_ms=now_ms)
    return credentials_of(envelope.open(record), what, remedy=remedy)


def given(values: Mapping[str, bytes]) -> dict[str, bytes]:
    """Validates and returns the credentials that a request carries. Raises FailedPrecondition."""
    known = {key: values[key] for key in (*_REQUIRED, "CA_PEM") if key in values}
    if sum(map(len, known.values())) > _GIVEN_BYTES_MAX:
        raise FailedPrecondition("the credentials exceed 64 KiB", reason="BadCredentials", remedy="give only one CA")
    return credentials_of(known, "the request", remedy=f"give {', '.join(_REQUIRED)}")


def sealed(state: State, envelope: Envelope, name: str, values: Mapping[str, bytes]) -> SealedKey:
    """Encrypts credentials as a sealed key. Unlike a secret, no workload can mount it, and no call returns it."""
    data = SecretData(entries=values).SerializeToString(deterministic=True)
    return envelope.seal_key(data, name=name, namespace="", master_key=master_key_of(state))


def unsealed(envelope: Envelope, key: SealedKey) -> dict[str, bytes]:
    """Decrypts the sealed key, and returns its credential entries by name."""
    return dict(SecretData.FromString(envelope.open_key(key)).entries)


def credentials_of(data: Mapping[str, bytes], what: str, *, remedy: str) -> dict[str, bytes]:
    """Validates credentials and returns them without a BOM and surrounding whitespace, which editors add and which must
    not change the key of the snapshots. Raises FailedPrecondition."""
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
    """Returns the repository's S3 location and key, for `values` from `credentials`. Call it in a thread: deriving the
    key takes a while."""
    at = dataclasses.asdict(location(to, values, repository))
    return OpenVolumeTaskResponse(repository_key=external_key(values["PASSWORD"], repository), **at)


def location(to: SnapshotDestination, values: Mapping[str, bytes], repository: str = "") -> S3Location:
    """Returns the S3 location of the destination, with the credentials and CA from `values`."""
    text = {key: values.get(key, b"").decode(errors="replace") for key in (*_REQUIRED[:2], "CA_PEM")}
    return S3Location(
        endpoint=to.endpoint.rstrip("/"),
        region=to.region or REGION,
        bucket=to.bucket,
        prefix=f"{to.prefix.rstrip('/')}/{repository}/".lstrip("/"),
        access_key_id=text["AWS_ACCESS_KEY_ID"],
        secret_access_key=text["AWS_SECRET_ACCESS_KEY"],
        ca_pem=text["CA_PEM"],
    )
