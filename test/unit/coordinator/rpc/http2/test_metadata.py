"""Header fields and trailers as gRPC writes them."""

from __future__ import annotations

import pytest

from cloudless.coordinator.rpc.http2 import metadata
from cloudless.coordinator.rpc.http2.metadata import Head

CALL = ((":method", "POST"), (":path", "/a.B/C"), ("content-type", "application/grpc+proto"), ("te", "trailers"))


def head(*more: tuple[str, str]) -> Head:
    return metadata.head("".join(f"{name}\0{value}\0" for name, value in (*CALL, *more)).encode("latin-1"))


def test_request_headers_are_parsed_into_metadata() -> None:
    some = ("user-agent", "me"), ("some", "thing, else"), ("grpc-encoding", "gzip"), ("grpc-accept-encoding", "gzip")
    assert head(*some, ("a-bin", "AA==,/w"), ("host", "here")) == Head(
        "/a.B/C", (("user-agent", "me"), ("some", "thing, else"), ("a-bin", b"\0"), ("a-bin", b"\xff")), encoding="gzip"
    )


@pytest.mark.parametrize(
    ("text", "seconds"),
    [("0n", 0), ("1S", 1), ("99999999H", 99999999 * 3600), ("20m", 0.02), ("5M", 300), ("7u", 7e-6)],
)
def test_timeouts(text: str, seconds: float) -> None:
    assert head(("grpc-timeout", text)).timeout_s == pytest.approx(seconds)


@pytest.mark.parametrize(
    "field",
    [
        ("grpc-timeout", "1"),
        ("grpc-timeout", "-1S"),
        ("grpc-timeout", "123456789S"),
        ("grpc-timeout", "\xb2S"),
        ("a-bin", "A"),
        ("a-bin", "\xff\xff"),
        (":method", "GET"),
        ("content-type", "text/html"),
    ],
)
def test_invalid_request_headers_are_refused(field: tuple[str, str]) -> None:
    assert head(field).refusal


def test_trailers() -> None:
    assert metadata.trailers(0, "") == metadata.OK
    given = (("A", "x y"), ("b-bin", b"\0\xff"), ("c-bin", "ü"), ("d", b"raw"))
    assert metadata.trailers(5, "50 %\nü", given) == (
        b"grpc-status\x005\0grpc-message\x0050 %25%0A%C3%BC\0a\0x y\0b-bin\0AP8\0c-bin\0w7w\0d\0raw\0"
    )
    assert metadata.trailers(5, "\udcff") == b"grpc-status\x005\0grpc-message\0?\0"


@pytest.mark.parametrize("value", ["two\nlines", "ü", "zero\0", b"\xff"])
def test_unsendable_trailer_text_is_rejected(value: str | bytes) -> None:
    with pytest.raises(ValueError, match="'some'"):
        metadata.trailers(0, "", (("some", value),))
