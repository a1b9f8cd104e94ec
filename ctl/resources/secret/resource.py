"""Defines the table columns and the description of secrets, which show keys and sizes, never values."""

from collections.abc import Iterator
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from cloudless.ctl.app import App
from cloudless.ctl.output.times import age, instant, span
from cloudless.ctl.resources import cells
from cloudless.ctl.resources.describe import block, metadata_lines, pair, rows
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import AGE_COLUMN, NAME_COLUMN, standard, with_revision
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered

if TYPE_CHECKING:
    from cloudless.api.v1 import secret_pb2


def _data(secret: secret_pb2.Secret) -> dict[str, object]:
    """Returns a secret for JSON and YAML output. It has the shape of a manifest, but no values, so it cannot be
    applied."""
    from cloudless.api.v1.convert import from_proto
    from cloudless.core.spec import Metadata
    from cloudless.manifest import encode
    from cloudless.resources.secret.manifest import SecretManifest

    settings = tuple(secret.audiences), secret.immutable, secret.expires_at_ms
    manifest = encode.document(SecretManifest("", 0, from_proto(secret.metadata, Metadata), secret.type, {}, *settings))
    entries = [{"key": entry.key, "sizeBytes": entry.size_bytes} for entry in secret.entries]
    return with_revision(manifest, secret) | {"status": {"version": secret.version, "entries": entries}}


def expiry(expires_at_ms: int, now_ms: int) -> str:
    """Returns "never", "expired", or the time that is left, as "in ..."."""
    if not expires_at_ms:
        return "never"
    return f"in {span(expires_at_ms - now_ms)}" if expires_at_ms > now_ms else "expired"


def size(secret: secret_pb2.Secret) -> str:
    """Formats the total size of the secret's values in bytes."""
    return f"{sum(entry.size_bytes for entry in secret.entries)} bytes"


def _describe(app: App, secret: secret_pb2.Secret) -> Iterator[str]:
    yield from metadata_lines(secret)
    yield pair("Type", secret.type)
    yield pair("Version", f"{secret.version}, changed {age(secret.updated_at_ms, app.clock.now_ms())} ago")
    yield pair("Audiences", ", ".join(secret.audiences) or "none (every workload of the namespace, and no token)")
    yield pair("Immutable", "yes" if secret.immutable else "no")
    when = f"{instant(secret.expires_at_ms)}, " if secret.expires_at_ms else ""
    yield pair("Expires", when + expiry(secret.expires_at_ms, app.clock.now_ms()))
    sizes = [(entry.key, f"{entry.size_bytes} bytes") for entry in secret.entries]
    yield from block("Data", rows(("KEY", "SIZE"), sizes))


_COLUMNS: Final = (
    NAME_COLUMN,
    Column("TYPE", lambda s, _: s.type),
    Column("KEYS", lambda s, _: str(len(s.entries))),
    Column("VERSION", lambda s, _: str(s.version)),
    AGE_COLUMN,
    Column("LABELS", lambda s, _: cells.labels(s.metadata.labels), wide=True),
    Column("AUDIENCES", lambda s, _: ",".join(s.audiences) or "-", wide=True),
    Column("EXPIRES", lambda s, at: expiry(s.expires_at_ms, at.now_ms), wide=True),
    Column("SIZE", lambda s, _: size(s), wide=True),
    Column("IMMUTABLE", lambda s, _: "yes" if s.immutable else "no", wide=True),
)
STUB: Final = Stub(registered("Secret"))
SECRET: Final = replace(standard(STUB, _COLUMNS, describe=_describe), data=_data, to_manifest=None)
