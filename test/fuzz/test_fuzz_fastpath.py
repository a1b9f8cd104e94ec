"""Fuzzes the input of the fast path's C code: datagrams, peers' frames, and the kernel's packets and headers."""

import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cloudless.testing.network.fastpath import IPV6, OFFLOAD_BYTES, Side
from cloudless.testing.network.mesh import packet, packet_ipv6

ONE, TWO = "10.160.0.9", "10.160.1.9"


@pytest.fixture(scope="module")
def sides():
    one, two = Side(0), Side(1)
    one.meet(two)
    two.meet(one)
    yield one, two
    one.close()
    two.close()


def checksum(data):
    """Returns 0 for data that includes its correct checksum (RFC 1071)."""
    total = sum(struct.unpack(f"!{(len(data) + 1) // 2}H", data + b"\0" * (len(data) % 2)))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    return total ^ 0xFFFF


def pseudo_header(ip):
    if ip[0] >> 4 == 6:
        return ip[8:40] + struct.pack("!II", len(ip) - 40, ip[6])
    return ip[12:20] + struct.pack("!BBH", 0, ip[9], len(ip) - 20)


def length_of(ip):
    """The length that the header states."""
    return struct.unpack_from("!H", ip, 4)[0] + 40 if ip[0] >> 4 == 6 else struct.unpack_from("!H", ip, 2)[0]


@given(
    st.one_of(
        st.binary(max_size=80),
        st.tuples(st.sampled_from([0x40, 0x43, 0x5F, 0x7F]), st.binary(max_size=1400)).map(
            lambda made: bytes([made[0]]) + b"side-id1" + made[1]
        ),
    )
)
def test_unauthenticated_datagram_is_left_to_python_or_dropped(sides, datagram):
    one, two = sides
    left, taken = one.sends(two, datagram)
    assert left in ([], [datagram])
    assert taken == []
    assert two.path.admits(datagram) in (True, False)


payloads = st.binary(max_size=300)
good = payloads.map(lambda data: packet(ONE, TWO, data)) | payloads.map(lambda data: packet_ipv6(ONE, TWO, data))
bad = st.one_of(
    payloads.map(lambda data: packet(TWO, ONE, data)),  # not from the peer's subnet
    payloads.map(lambda data: packet(ONE, "10.160.2.9", data)),  # not addressed to a local replica
    payloads.map(lambda data: packet(ONE, TWO, data)[:-1]),
    payloads.map(lambda data: packet_ipv6(TWO, ONE, data)),
    payloads.map(lambda data: packet_ipv6(ONE, TWO, data)[:-1]),
    payloads.map(lambda data: packet_ipv6(ONE, TWO, data).replace(IPV6.prefix, bytes(12), 1)),
    st.binary(max_size=40),
)


def frame(data):
    return b"\x31" + struct.pack("!H", 0x4000 | len(data)) + data


frames = st.one_of(
    good.map(lambda data: (frame(data), data)),
    st.just((b"\0" * 3, None)),
    bad.map(lambda data: (frame(data), b"")),
    st.sampled_from([b"\x01", b"\x31\x7f\xff", b"\x31\xff" + b"\xff" * 7, b"\x02\x00\x00\x00\x00", b"\x1c"]).map(
        lambda data: (data, b"")
    ),
)


# These run to the end of the packet. A frame without a length comes last, because following bytes would be read as its
# length.
ends = st.one_of(
    st.just((b"", None)),
    good.map(lambda data: (b"\x30" + data, data)),
    st.just((b"\x31", b"")),
    st.just((b"\x30", b"")),
)


@given(st.lists(frames, min_size=1, max_size=6), ends)
def test_a_packet_is_delivered_whole_or_left_to_python_whole(sides, made, last):
    """Each frame is paired with its packet: None for padding, and empty if the fast path does not handle it."""
    one, two = sides
    content = b"".join(data for data, _ in [*made, last])
    inside = [ip for _, ip in [*made, last] if ip is not None]
    sealed = one.seal(two, content.ljust(4, b"\0"))
    left, taken = one.sends(two, sealed)
    if inside and all(inside):
        assert (left, [each[OFFLOAD_BYTES:] for each in taken]) == ([], inside)
    else:
        assert (left, taken) == ([sealed], [])
    assert one.sends(two, sealed) == ([], [])  # a replayed packet is dropped


offloads = st.tuples(*(st.integers(0, top) for top in (3, 255, 200, 70, 1500, 1500))).map(
    lambda made: struct.pack("=BBHHHH", *made)
)


@given(st.one_of(offloads, st.binary(max_size=10)), st.one_of(good, bad), st.binary(max_size=60), st.integers(0, 40))
def test_any_packet_of_the_kernel_is_sent_or_left_to_python(sides, offload, ip, noise, at):
    one, two = sides
    one.carries(offload + ip[:at] + noise + ip[at + len(noise) :])
    two.takes()


@given(
    st.sampled_from([packet, packet_ipv6]),
    st.binary(min_size=1, max_size=200).map(lambda data: data * 300),
    st.integers(0, 60000),
    st.integers(100, 1400),
    st.integers(0, 10),
    st.integers(0, 2**32 - 1),
)
def test_a_tcp_packet_is_segmented_sent_and_reassembled(sides, make, data, length, size, options, sequence):
    one, two = sides
    data = data[: length + 1]
    tcp = struct.pack("!HHIIBBHHH", 1, 2, sequence, 3, (5 + options) << 4, 0x18, 4, 0, 0) + b"\x01" * 4 * options
    ip = bytearray(make(ONE, TWO, tcp + data))
    head, kind, protocol_at = (20, 1, 9) if make is packet else (40, 4, 6)
    ip[protocol_at] = 6
    if len(data) <= size:
        ip[head + 16 : head + 18] = struct.pack("!H", checksum(bytes(pseudo_header(ip) + ip[head:])))
    headers = head + len(tcp)
    offload = struct.pack("=BBHHHH", 1, kind, headers, size, head, 16) if len(data) > size else bytes(OFFLOAD_BYTES)
    assert one.carries(offload + ip) == []
    left, taken = two.takes()
    assert left == []
    got = b""
    for each in taken:
        joined = struct.unpack("=BBHHHH", each[:OFFLOAD_BYTES])
        found = each[OFFLOAD_BYTES:]
        assert length_of(found) == len(found)
        assert struct.unpack_from("!I", found, head + 4)[0] == (sequence + len(got)) % 2**32
        assert found[head + 20 : headers] == tcp[20:]
        if joined[0]:
            assert joined == (1, kind, headers, size, head, 16)
            assert head == 40 or checksum(found[:20]) == 0
            assert checksum(pseudo_header(found)) ^ 0xFFFF == struct.unpack_from("!H", found, head + 16)[0]
        else:
            assert checksum(pseudo_header(found) + found[head:]) == 0
        got += found[headers:]
    assert got == data
