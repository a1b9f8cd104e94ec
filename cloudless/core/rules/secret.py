"""Validates a secret and reports all violations, each with its manifest path and never with a value."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from cloudless.core.rules.validation import validate_metadata
from cloudless.core.rules.volume import is_file_name
from cloudless.core.secret import OPAQUE, REGISTRY, TLS
from cloudless.core.spec import Metadata
from cloudless.core.syntax import registry_credentials as registries
from cloudless.core.syntax.labels import is_dns_label
from cloudless.core.violations import Violation

DATA_BYTES_MAX: Final = 2**20  # the total of all values, as in Kubernetes
AUDIENCES_MAX: Final = 32
EXPIRY_MS_MAX: Final = 253_402_300_799_999  # the end of the year 9999
ENTRIES_MAX: Final = 256
_KUBECTL_COPY: Final = "kubectl.kubernetes.io/last-applied-configuration"
# The required keys of each secret type, other than registry secrets.
_KEYS_OF: Final[Mapping[str, tuple[str, ...]]] = {
    OPAQUE: (),
    TLS: ("tls.crt", "tls.key"),
    "kubernetes.io/basic-auth": ("password",),
    "kubernetes.io/ssh-auth": ("ssh-privatekey",),
}
_REGISTRY_KEYS: Final = frozenset({registries.SERVER, registries.USERNAME, registries.PASSWORD})
_HOW: Final = (
    f"set {registries.SERVER}, {registries.USERNAME} and {registries.PASSWORD}, or {registries.CONFIG} with the file "
    "that `docker login` writes"
)


def validate_secret(
    metadata: Metadata, type: str, data: Mapping[str, bytes], *, may_be_empty: bool = False
) -> tuple[Violation, ...]:
    """Returns all violations of a secret; empty if it is valid. `may_be_empty`: the caller knows that missing data is
    intended, and not the result of writing back a secret that was read without its values."""
    content = () if may_be_empty and type == OPAQUE and not data else _content(type, data)
    return (*validate_metadata(metadata, dotted=True), *_copies(metadata), *content)


def audience_violations(audiences: Sequence[str], path: str = "audiences") -> Iterator[Violation]:
    if len(audiences) > AUDIENCES_MAX:
        yield Violation(path, f"{len(audiences)} audiences are too many", f"use at most {AUDIENCES_MAX}")
        return
    for audience in audiences:
        if not is_dns_label(audience):
            remedy = "write it like a workload's name: at most 63 of a-z, 0-9 and -, without wildcards"
            yield Violation(path, f"{audience[:80]!r} is not a valid audience", remedy)


def _copies(metadata: Metadata) -> Iterator[Violation]:
    """Yields a violation for kubectl's last-applied annotation, which holds the values in plaintext."""
    if _KUBECTL_COPY in metadata.annotations:
        what = "this kubectl annotation contains the values in plaintext"
        yield Violation(f"metadata.annotations.{_KUBECTL_COPY}", what, "remove it")


def _content(type: str, data: Mapping[str, bytes]) -> Iterator[Violation]:
    """Checks a secret's type, size and keys."""
    if type != REGISTRY and type not in _KEYS_OF:
        what = f"the type {type[:80]!r} is not supported by this version" if type else "the type is missing"
        yield Violation("type", what, f"write one of {', '.join((*_KEYS_OF, REGISTRY))}")
        return
    size_bytes = sum(map(len, data.values()))
    if size_bytes > DATA_BYTES_MAX or len(data) > ENTRIES_MAX:
        what = f"the data has {size_bytes} bytes in {len(data)} entries"
        yield Violation("data", what, f"use at most {DATA_BYTES_MAX} bytes, and {ENTRIES_MAX} entries")
        return
    strange = sorted(key for key in data if not is_file_name(key))
    for key in strange:
        yield Violation("data", f"{key[:80]!r} is not a key", "use letters, digits, -, _ and .")
    if strange:
        return
    if type == REGISTRY:
        yield from _registry(data)
    elif not data:
        yield Violation("data", "there is no data", "write `key: value` lines under it, or {} for an empty secret")
    elif missing := [key for key in _KEYS_OF[type] if key not in data]:
        yield Violation("data", f"{' and '.join(missing)} is missing", f"a secret of type {type} requires it")


def _registry(data: Mapping[str, bytes]) -> Iterator[Violation]:
    """Checks that the data is a usable registry credential."""
    for key in sorted(_REGISTRY_KEYS & set(data)):
        if any(byte < 0x20 or byte == 0x7F for byte in data[key]):
            yield Violation(f"data.{key}", "it has a line break or another control character", "write it on one line")
            return
    known = registries.of_secret(data)
    if known is None:
        what = f"the data in {', '.join(sorted(data))} is not a registry credential" if data else "there is no data"
        yield Violation("data", what, _HOW)
    elif not known:
        remedy = "Docker may keep them in a credential store (credsStore): " + _HOW
        yield Violation(f"data.{registries.CONFIG}", "it contains no credentials", remedy)
