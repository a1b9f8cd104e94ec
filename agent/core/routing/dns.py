"""Parses and builds the DNS messages that the replicas' resolver needs (RFC 1035; EDNS, RFC 6891).

Parsing is strict: it accepts one uncompressed question, and nothing that a stub resolver would not send. Answers use
the question's name, compressed, as the owner name. In messages from other servers, only the TTLs are inspected.
"""

import struct
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final

A, CNAME, PTR, AAAA, SRV, OPT, SOA, ANY = 1, 5, 12, 28, 33, 41, 6, 255
IN: Final = 1
NO_ERROR, FORMAT_ERROR, SERVER_FAILURE, NO_SUCH_NAME, NOT_IMPLEMENTED, REFUSED = range(6)

MESSAGE_MAX: Final = 65_535
QUERY_MAX: Final = 4096  # the size limit of a query in bytes, including its options
_PLAIN_UDP_MAX: Final = 512
_UDP_MAX: Final = 1400  # fits into one packet of the replicas' network
_NAME_MAX, _LABEL_MAX = 255, 63
_HEADER: Final = struct.Struct("!HHHHHH")
_FIXED: Final = struct.Struct("!HHIH")  # type, class, time to live, length
_RESPONSE, _AUTHORITATIVE, _TRUNCATED, _RECURSION_WANTED, _RECURSION = 0x8000, 0x0400, 0x0200, 0x0100, 0x0080
_OPCODE: Final = 0x7800
_OWNER: Final = b"\xc0\x0c"  # a pointer to the question's name


@dataclass(frozen=True, slots=True)
class Query:
    """Holds a parsed query. `labels` are in lower case; `question` is the section as received. `udp_bytes`: the size
    limit of a UDP response."""

    id: int
    labels: tuple[str, ...]
    type: int
    question: bytes
    recursion: bool
    udp_bytes: int
    extended: bool  # the query used EDNS, so the response must too


@dataclass(frozen=True, slots=True)
class Record:
    """Holds a resource record. `owner`: the labels of its name; None: the question's name."""

    type: int
    data: bytes
    ttl_s: int
    owner: tuple[str, ...] | None = None


def read_query(message: bytes) -> Query:
    """Parses a client's query. Raises ValueError if it is malformed."""
    if not 12 < len(message) <= QUERY_MAX:
        raise ValueError("invalid query length")
    number, flags, questions, answers, authorities, additional = _HEADER.unpack_from(message)
    if flags & (_RESPONSE | _OPCODE) or questions != 1 or answers or authorities or additional > 1:
        raise ValueError("not a query")
    labels, position = _name(message, 12)
    kind, network = struct.unpack_from("!HH", _exactly(message, position, 4))
    position += 4
    if network != IN:
        raise ValueError("the query class is not IN")
    udp_bytes, extended = _PLAIN_UDP_MAX, False
    if additional:
        if message[position : position + 1] != b"\0":
            raise ValueError("unexpected records in the query")
        option, size, _, length = _FIXED.unpack(_exactly(message, position + 1, 10))
        if option != OPT:
            raise ValueError("unexpected records in the query")
        udp_bytes, extended = max(_PLAIN_UDP_MAX, min(size, _UDP_MAX)), True
        _exactly(message, position + 11, length)
    question = message[12:position]
    return Query(number, labels, kind, question, bool(flags & _RECURSION_WANTED), udp_bytes, extended)


def _exactly(message: bytes, position: int, length: int) -> bytes:
    """Returns `length` bytes from `position`. Raises ValueError if the message is shorter."""
    part = message[position : position + length]
    if len(part) != length:
        raise ValueError("the message is truncated")
    return part


def _name(message: bytes, position: int) -> tuple[tuple[str, ...], int]:
    """Parses an uncompressed name. Returns its labels and its end offset."""
    labels: list[str] = []
    start = position
    while True:
        length = _exactly(message, position, 1)[0]
        position += 1
        if length == 0:
            return tuple(labels), position
        if length > _LABEL_MAX or position + length - start > _NAME_MAX:
            raise ValueError("the name is too long, or compressed")
        # Latin-1 maps each byte to a distinct character. Non-ASCII names match no service.
        labels.append(_exactly(message, position, length).decode("latin-1").lower())
        position += length


def name(labels: Iterable[str]) -> bytes:
    """Encodes a name in wire format. Raises ValueError if it is invalid."""
    parts = [label.encode("latin-1") for label in labels]
    if not all(0 < len(part) <= _LABEL_MAX for part in parts):
        raise ValueError(f"{parts!r} is not a valid name")
    written = b"".join(bytes([len(part)]) + part for part in parts) + b"\0"
    if len(written) > _NAME_MAX:
        raise ValueError("the name is too long")
    return written


def a(address: str, *, ttl_s: int, owner: tuple[str, ...] | None = None) -> Record:
    return Record(A, IPv4Address(address).packed, ttl_s, owner)


def aaaa(address: str, *, ttl_s: int, owner: tuple[str, ...] | None = None) -> Record:
    return Record(AAAA, IPv6Address(address).packed, ttl_s, owner)


def srv(port: int, target: Iterable[str], *, ttl_s: int) -> Record:
    return Record(SRV, struct.pack("!HHH", 0, 1, port) + name(target), ttl_s)


def ptr(target: Iterable[str], *, ttl_s: int) -> Record:
    return Record(PTR, name(target), ttl_s)


def cname(target: Iterable[str], *, ttl_s: int, owner: tuple[str, ...] | None = None) -> Record:
    return Record(CNAME, name(target), ttl_s, owner)


def question(labels: Iterable[str], kind: int) -> bytes:
    """Builds a recursive query with EDNS and the id 0."""
    header = _HEADER.pack(0, _RECURSION_WANTED, 1, 0, 0, 1)
    return header + name(labels) + struct.pack("!HH", kind, IN) + b"\0" + _FIXED.pack(OPT, _UDP_MAX, 0, 0)


def soa(zone: tuple[str, ...], *, ttl_s: int) -> Record:
    """Builds the SOA record of a negative response, which limits negative caching to `ttl_s` (RFC 2308)."""
    data = name(("ns", *zone)) + name(("hostmaster", *zone)) + struct.pack("!IIIII", 1, 3600, 600, 86400, ttl_s)
    return Record(SOA, data, ttl_s, zone)


def answer(
    query: Query,
    records: Sequence[Record] = (),
    *,
    code: int = NO_ERROR,
    authority: Sequence[Record] = (),
    additional: Sequence[Record] = (),
    authoritative: bool = True,
    bytes_max: int = MESSAGE_MAX,
) -> bytes:
    """Builds a response of at most `bytes_max`. Records that do not fit are omitted; if one of them is an answer
    record, the TC flag tells the client to retry over TCP."""
    options = b"\0" + _FIXED.pack(OPT, _UDP_MAX, 0, 0) if query.extended else b""
    flags = _RESPONSE | _RECURSION | code
    flags |= _AUTHORITATIVE if authoritative else 0
    flags |= _RECURSION_WANTED if query.recursion else 0
    room = bytes_max - 12 - len(query.question) - len(options)
    body = [query.question]
    counts = []
    for number, section in enumerate((records, authority, additional)):
        count = 0
        for record in section:
            written = _written(record)
            if len(written) > room:
                flags |= _TRUNCATED if number == 0 else 0  # the other sections are optional
                room = 0
                break
            room -= len(written)
            body.append(written)
            count += 1
        counts.append(count)
    extra = 1 if options else 0
    header = _HEADER.pack(query.id, flags, 1, counts[0], counts[1], counts[2] + extra)
    return b"".join((header, *body, options))


def truncated(query: Query) -> bytes:
    """Builds an empty response with the TC flag, which tells the client to retry over TCP."""
    response = bytearray(answer(query, authoritative=False))
    response[2] |= _TRUNCATED >> 8
    return bytes(response)


def _written(record: Record) -> bytes:
    """Encodes a record in wire format."""
    owner = _OWNER if record.owner is None else name(record.owner)
    return owner + _FIXED.pack(record.type, IN, record.ttl_s, len(record.data)) + record.data


@dataclass(frozen=True, slots=True)
class UpstreamResponse:
    """Holds the parts of an upstream server's response that matter for caching."""

    code: int
    truncated: bool
    ttl_s: int  # the lowest TTL of its records; 0 if it has none
    ttl_positions: tuple[int, ...]


def read_upstream(message: bytes) -> UpstreamResponse:
    """Parses an upstream response. Raises ValueError if it is malformed."""
    if not 12 <= len(message) <= MESSAGE_MAX:
        raise ValueError("invalid response length")
    _, flags, questions, *counts = _HEADER.unpack_from(message)
    if not flags & _RESPONSE or questions > 1:
        raise ValueError("not a response")
    position = 12
    if questions:
        position = _skip_name(message, position) + 4
    positions: list[int] = []
    shortest_s = -1
    for _ in range(sum(counts)):
        position = _skip_name(message, position)
        kind, _, ttl_s, length = _FIXED.unpack(_exactly(message, position, 10))
        _exactly(message, position + 10, length)
        if kind != OPT:
            positions.append(position + 4)
            ttl_s = ttl_s if ttl_s < 2**31 else 0  # RFC 2181, section 8
            shortest_s = ttl_s if shortest_s < 0 else min(shortest_s, ttl_s)
        position += 10 + length
    return UpstreamResponse(flags & 0xF, bool(flags & _TRUNCATED), max(0, shortest_s), tuple(positions))


def read_addresses(message: bytes) -> tuple[str, frozenset[str]]:
    """Returns the queried name in lower case, and all IP addresses in an upstream response's answer section, including
    those behind CNAMEs. Raises ValueError if the response is malformed."""
    upstream = read_upstream(message)  # validates all lengths
    (questions, answers) = struct.unpack_from("!HH", message, 4)
    if not questions or upstream.code != NO_ERROR:
        return "", frozenset()
    labels, position = _name(message, 12)
    position += 4
    found = []
    for _ in range(answers):
        position = _skip_name(message, position)
        kind, network, _, length = _FIXED.unpack_from(message, position)
        position += 10
        if (kind, network, length) in ((A, IN, 4), (AAAA, IN, 16)):
            found.append(str(ip_address(message[position : position + length])))
        position += length
    return ".".join(labels), frozenset(found)


def _skip_name(message: bytes, position: int) -> int:
    """Returns the offset after a possibly compressed name, and raises ValueError if it is invalid."""
    while True:
        length = _exactly(message, position, 1)[0]
        if length >= 0xC0:
            _exactly(message, position, 2)
            return position + 2
        if length > _LABEL_MAX:
            raise ValueError("invalid name")
        position += 1 + length
        if length == 0:
            return position


def aged(message: bytes, upstream: UpstreamResponse, *, number: int, age_s: int) -> bytes:
    """Adapts a cached response for an identical question: sets the id to `number` and reduces the TTLs by `age_s`."""
    made = bytearray(message)
    struct.pack_into("!H", made, 0, number)
    for position in upstream.ttl_positions:
        (ttl_s,) = struct.unpack_from("!I", made, position)
        struct.pack_into("!I", made, position, max(0, min(ttl_s, 2**31 - 1) - age_s))
    return bytes(made)
