"""Computes S3's checksums, including that of an object that was uploaded in parts."""

import base64
import hashlib
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final, Protocol

import anycrc
import xxhash

from cloudless.agent.storage.s3.errors import S3Error, not_implemented
from cloudless.api.v1.object_pb2 import Checksum, PartRecord

HEADER_PREFIX: Final = "x-amz-checksum-"


class Hash(Protocol):
    def update(self, data: bytes, /) -> None: ...

    def digest(self) -> bytes: ...


class _Crc:
    def __init__(self, model: Any, size: int) -> None:
        self._model, self._size, self._value = model, size, 0

    def update(self, data: bytes, /) -> None:
        self._value = self._model.calc(data, self._value)

    def append(self, digest: bytes, length: int) -> None:
        """Extends the CRC like `update`, but takes only the CRC and the length of the data."""
        self._value = self._model.combine(self._value, int.from_bytes(digest), length)

    def digest(self) -> bytes:
        return self._value.to_bytes(self._size)


CRCS: Final = {
    "CRC32": partial(_Crc, anycrc.Model("CRC32"), 4),
    "CRC32C": partial(_Crc, anycrc.Model("CRC32C"), 4),
    "CRC64NVME": partial(_Crc, anycrc.Model("CRC64-NVME"), 8),
}
ALGORITHMS: Final[Mapping[str, Callable[[], Hash]]] = {
    **CRCS,
    "MD5": partial(hashlib.md5, usedforsecurity=False),
    "SHA1": partial(hashlib.sha1, usedforsecurity=False),
    "SHA256": hashlib.sha256,
    "SHA512": hashlib.sha512,
    "XXHASH64": xxhash.xxh64,
    "XXHASH3": xxhash.xxh3_64,
    "XXHASH128": xxhash.xxh3_128,
}
BY_HEADER: Final = {HEADER_PREFIX + algorithm.lower(): algorithm for algorithm in ALGORITHMS}


class Digests:
    """Computes the ETag of a body, and its checksum if `algorithm` is not empty."""

    def __init__(self, algorithm: str) -> None:
        self.algorithm, self.size = algorithm, 0
        self._hashes = {name: ALGORITHMS[name]() for name in ("MD5", algorithm) if name}

    def update(self, data: bytes) -> None:
        self.size += len(data)
        for state in self._hashes.values():
            state.update(data)

    @property
    def etag(self) -> str:
        return self._hashes["MD5"].digest().hex()

    @property
    def checksum(self) -> Checksum | None:
        if not self.algorithm:
            return None
        return Checksum(algorithm=self.algorithm, value=_base64_digest(self._hashes[self.algorithm]))


def algorithm_named(name: str) -> str:
    """Returns the algorithm's name in upper case, which may be empty. Raises S3Error if it is unsupported."""
    if name and name.upper() not in ALGORITHMS:
        raise not_implemented(f"the checksum algorithm {name!r}")
    return name.upper()


def declared(headers: Mapping[str, str]) -> tuple[str, str]:
    """Returns the algorithm and the value of the checksum header, or two empty strings."""
    found = [(BY_HEADER[name], value) for name, value in headers.items() if name in BY_HEADER]
    if len(found) > 1:
        raise S3Error("InvalidRequest", "a request may have only one x-amz-checksum-* header")
    return found[0] if found else ("", "")


def of_upload(headers: Mapping[str, str]) -> Checksum | None:
    """Returns the checksum algorithm and type that CreateMultipartUpload asks for, if any."""
    algorithm, kind = algorithm_named(headers.get("x-amz-checksum-algorithm", "")), headers.get("x-amz-checksum-type")
    allowed = [] if algorithm in ("", "CRC64NVME") else ["COMPOSITE"]
    if algorithm in CRCS:
        allowed.append("FULL_OBJECT")
    if kind and kind not in allowed:
        raise S3Error("InvalidRequest", f"the checksum type {kind!r} cannot be used with the algorithm {algorithm!r}")
    return Checksum(algorithm=algorithm, composite=(kind or allowed[0]) == "COMPOSITE") if algorithm else None


def of_parts(algorithm: str, parts: Sequence[PartRecord], *, composite: bool) -> Checksum:
    """Returns the checksum of the parts' checksums if `composite`, or else the CRC of the whole object."""
    if any(part.checksum.algorithm != algorithm for part in parts):
        raise S3Error("InvalidRequest", f"not every part has a {algorithm} checksum; name it in CreateMultipartUpload")
    digests = [base64.b64decode(part.checksum.value) for part in parts]
    if composite:
        outer = ALGORITHMS[algorithm]()
        outer.update(b"".join(digests))
        return Checksum(algorithm=algorithm, value=f"{_base64_digest(outer)}-{len(parts)}", composite=True)
    crc = CRCS[algorithm]()
    for digest, part in zip(digests, parts, strict=True):
        crc.append(digest, part.size)
    return Checksum(algorithm=algorithm, value=_base64_digest(crc))


def type_of(checksum: Checksum) -> str:
    return "COMPOSITE" if checksum.composite else "FULL_OBJECT"


def as_headers(checksum: Checksum | None, *, with_type: bool = True) -> dict[str, str]:
    """Returns the response headers of a checksum, or none if it is missing or invalid."""
    if checksum is None or checksum.algorithm not in ALGORITHMS or not checksum.value.isprintable():
        return {}
    headers = {HEADER_PREFIX + checksum.algorithm.lower(): checksum.value}
    return headers | {"x-amz-checksum-type": type_of(checksum)} if with_type else headers


def as_fields(checksum: Checksum | None, *, with_type: bool = True) -> dict[str, str]:
    """Returns the checksum as fields of an XML document."""
    if checksum is None or checksum.algorithm not in ALGORITHMS:
        return {}
    fields = {f"Checksum{checksum.algorithm}": checksum.value}
    return fields | {"ChecksumType": type_of(checksum)} if with_type else fields


def _base64_digest(state: Hash) -> str:
    return base64.b64encode(state.digest()).decode()
