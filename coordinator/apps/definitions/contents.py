"""Keeps the source and the resources of each revision in a secret, because they hold variables and secrets."""

import hashlib
import os
import zlib
from typing import Final

from cloudless.api.v1 import app_pb2 as pb
from cloudless.coordinator.access.secrets import proposals
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.access.secrets.state import DeleteSecret, PutSecret
from cloudless.coordinator.apps.core.history import kept_revisions
from cloudless.coordinator.core.state import State
from cloudless.core.secret import SecretRecord
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import REVISION_OF
from cloudless.errors import FailedPrecondition, ResourceExhausted
from cloudless.resources.app.model import App, AppRevision

_TYPE: Final = "cloudless.dev/app-revision"
_BYTES_MAX: Final = 2**20 - 1024  # compressed; a secret holds 1 MiB
_SALT_BYTES: Final = 16


def seal(state: State, envelope: Envelope, app: Metadata, number: int, content: pb.AppContent) -> tuple[PutSecret, str]:
    """Returns the command that stores the content in a secret, and its digest. Viewers see the digest; the salt keeps
    them from guessing the variables. Raises ResourceExhausted (TooLarge)."""
    packed = zlib.compress(content.SerializeToString(deterministic=True))
    if len(packed) > _BYTES_MAX:
        raise ResourceExhausted(
            f"the source and resources of app {app.name} take {len(packed) // 1024} KiB compressed; the limit is 1 MiB",
            reason="TooLarge",
            remedy="move large files into an image or a volume",
        )
    data = os.urandom(_SALT_BYTES) + packed
    digest = hashlib.sha256(data).hexdigest()
    metadata = Metadata(f"app.{app.name}.{number}.{digest[:6]}", app.namespace, {REVISION_OF: app.name})
    return proposals.put_secret(state, envelope, metadata, _TYPE, {"content": data}, immutable=True), digest


def opened(state: State, envelope: Envelope, app: App, revision: AppRevision) -> pb.AppContent:
    """Decrypts a revision's content. Raises FailedPrecondition (ContentMissing) if its secret was deleted or replaced,
    because an admin's rollback would otherwise apply what an operator wrote."""
    record = state.table(SecretRecord).get((app.metadata.namespace, revision.content_secret))
    data = b"" if record is None else envelope.open(record).get("content", b"")
    if hashlib.sha256(data).hexdigest() != revision.content_digest:
        raise FailedPrecondition(
            f"the secret {revision.content_secret}, which held revision {revision.number} of app {app.metadata.name}, "
            "was deleted or replaced",
            reason="ContentMissing",
            remedy="apply the app from its source",
        )
    content: pb.AppContent = pb.AppContent.FromString(zlib.decompress(data[_SALT_BYTES:]))
    return content


def unused(state: State, app: Metadata) -> list[DeleteSecret]:
    """Returns the commands that remove the contents that no revision or restore point of the app needs."""
    stored = state.table(App).get((app.namespace, app.name))
    needed = {revision.content_secret for revision in kept_revisions(state, stored)} if stored else set()
    names = state.links.find("Secret", app.namespace, (REVISION_OF, app.name))
    return [DeleteSecret(app.namespace, name) for name in sorted(names) if name not in needed]
