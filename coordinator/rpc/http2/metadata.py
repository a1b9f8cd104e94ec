"""Parses and builds gRPC's HTTP/2 header fields and trailers (github.com/grpc/grpc, doc/PROTOCOL-HTTP2.md)."""

import binascii
import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final
from urllib.parse import quote

Metadata = tuple[tuple[str, str | bytes], ...]

OK: Final = b"grpc-status\x000\x00"
_UNITS_S: Final = {"H": 3600.0, "M": 60.0, "S": 1.0, "m": 1e-3, "u": 1e-6, "n": 1e-9}
_TIMEOUT: Final = re.compile(r"[0-9]{1,8}[HMSmun]")
_OF_THE_PROTOCOL: Final = frozenset({"te", "content-type", "content-length", "host"})
_PLAIN: Final = "".join(chr(code) for code in range(0x20, 0x7F) if chr(code) != "%")


@dataclass(frozen=True, slots=True)
class Head:
    """Holds a request's parsed headers. `refusal` is why it is not a valid gRPC call, or empty."""

    method: str
    metadata: Metadata
    timeout_s: float | None = None
    encoding: str = ""
    refusal: str = ""


def head(data: bytes) -> Head:
    """Parses NUL-terminated header names and values."""
    texts = data.decode("latin-1").split("\0")
    method = content_type = verb = encoding = refusal = ""
    timeout_s: float | None = None
    metadata: list[tuple[str, str | bytes]] = []
    for name, value in zip(texts[::2], texts[1::2], strict=False):
        if name.startswith(":"):
            if name == ":path":
                method = value
            elif name == ":method":
                verb = value
        elif name == "content-type":
            content_type = value
        elif name.startswith("grpc-"):
            if name == "grpc-timeout":
                if _TIMEOUT.fullmatch(value):
                    timeout_s = int(value[:-1]) * _UNITS_S[value[-1]]
                else:
                    refusal = f"grpc-timeout {value[:20]!r} is not a duration"
            elif name == "grpc-encoding":
                encoding = value
        elif name.endswith("-bin"):
            try:
                metadata += ((name, _decoded(part)) for part in value.split(","))
            except ValueError:
                refusal = f"metadata {name[:100]} is not base64"
        elif name not in _OF_THE_PROTOCOL:
            metadata.append((name, value))
    if verb != "POST" or not content_type.startswith("application/grpc"):
        refusal = "this port serves only gRPC"
    return Head(method, tuple(metadata), timeout_s, encoding, refusal)


def trailers(code: int, details: str, metadata: Iterable[tuple[str, str | bytes]] = ()) -> bytes:
    """Encodes trailers for `Session.answer`. Raises ValueError for metadata that gRPC cannot carry."""
    fields = [f"grpc-status\0{code}\0".encode()]
    if details:
        fields.append(f"grpc-message\0{quote(details, safe=_PLAIN, errors='replace')}\0".encode())
    for name, value in metadata:
        if name.endswith("-bin"):
            value = binascii.b2a_base64(value if isinstance(value, bytes) else value.encode(), newline=False)
            value = value.rstrip(b"=")
        else:
            text = value if isinstance(value, str) else value.decode("latin-1")
            if not (text.isascii() and text.isprintable()):
                raise ValueError(f"metadata {name!r} is not printable ASCII")
            value = text.encode()
        fields.append(name.lower().encode("ascii") + b"\0" + value + b"\0")
    return b"".join(fields)


def _decoded(text: str) -> bytes:
    """Decodes base64 whose padding may be missing."""
    return binascii.a2b_base64(text + "=" * (-len(text) % 4))
