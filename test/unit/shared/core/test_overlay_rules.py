"""Path selection, session choice and expiry in the overlay, without sockets or a clock."""

import struct
from ipaddress import IPv6Address, IPv6Network

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cloudless.core.overlay import natpmp, packets, paths, routing, subnets
from cloudless.core.overlay.embedded import Embedding
from cloudless.core.overlay.paths import Condition, SessionAction

LAN, NEAR, FAR = ("192.168.1.7", 8445), ("192.168.7.9", 8445), ("1.2.3.4", 8445)


def test_addresses_are_tried_last_working_first_then_nearest_first():
    own = ["192.168.7.2", "2001:db8::1"]
    assert paths.in_order([LAN, FAR, NEAR], own=own) == [NEAR, FAR, LAN]
    assert paths.in_order([FAR, LAN, NEAR], own=own, worked=LAN) == [LAN, NEAR, FAR]
    assert paths.in_order([FAR], own=own, worked=("1.2.3.4", 40000))[0] == ("1.2.3.4", 40000)
    assert paths.in_order([("2001:db8::9", 1), FAR], own=own) == [("2001:db8::9", 1), FAR]
    assert paths.in_order([("192.168.7.2", 1)], own=own) == [], "the address belongs to this device"


def test_unreachable_peer_is_retried_with_backoff():
    assert [paths.retry_s(failures) for failures in (0, 1, 2, 5, 6, 99)] == [1, 1, 2, 16, 30, 30]


NOW = 1000.0


@pytest.mark.parametrize(
    ("changes", "needs"),
    [
        ({}, SessionAction.NOTHING),
        ({"asked_at": NOW - 1}, SessionAction.NOTHING),
        ({"asked_at": NOW - 3}, SessionAction.REPLACE),
        ({"asked_at": NOW - 15}, SessionAction.END_LOST),
        ({"sent_at": NOW - 20}, SessionAction.PING),
        # The peer began the session, so the peer pings.
        ({"sent_at": NOW - 20, "begun_by": "b"}, SessionAction.NOTHING),
        ({"carried_at": NOW - 300, "sent_at": NOW - 20}, SessionAction.END_IDLE),
        ({"carried_at": NOW - 300, "asked_at": NOW - 15}, SessionAction.END_LOST),
    ],
)
def test_session_maintenance_action(changes, needs):
    session = Condition(**{"begun_by": "a", "since": 0.0, "carried_at": NOW, "sent_at": NOW, **changes})
    assert paths.care(session, now=NOW, here="a") is needs


def test_both_sides_choose_the_same_session():
    of_a, of_b = Condition("a", 5, NOW, NOW), Condition("b", 9, NOW, NOW)
    assert paths.preferred([of_b, of_a], now=NOW) == 1
    assert paths.preferred([of_a, of_b], now=NOW) == 0
    silent = Condition("a", 5, NOW, NOW, asked_at=NOW - 4)
    assert paths.preferred([silent, of_b], now=NOW) == 1
    assert paths.preferred([silent], now=NOW) == 0


def test_addresses_belong_to_the_node_whose_subnet_they_are_in():
    known = routing.owners(
        [routing.Peer("a", subnets=("10.160.0.0/24", "10.7.0.0/23")), routing.Peer("b", subnets=("?",))]
    )
    whose = {"10.160.0.200": "a", "10.7.1.1": "a", "10.7.2.1": "", "10.160.1.1": ""}
    assert {text: routing.owner(known, bytes(map(int, text.split(".")))) for text in whose} == whose


@pytest.mark.parametrize("host", ["192.0.2.1", "2001:db8::7"])
def test_endpoints_are_read_as_they_are_written(host):
    assert subnets.parse_endpoint(subnets.endpoint(host, 8445)) == (host, 8445)


def ip_packet(payload=b"", *, protocol=17, fragment=0):
    head = struct.pack("!BBHHHBBH", 0x45, 0, 20 + len(payload), 0, fragment, 64, protocol, 0)
    return head + b"\x0a\xa0\x00\x09\x0a\xa0\x01\x09" + payload


@given(st.binary(max_size=1300))
def test_sender_gets_icmp_unreachable(payload):
    answer = packets.unreachable(ip_packet(payload))
    assert packets.addresses(answer) == (b"\x0a\xa0\x01\x09", b"\x0a\xa0\x00\x09")
    assert answer[9] == 1
    assert answer[20:22] == b"\x03\x01"
    assert answer[28:] == ip_packet(payload)[:28]
    assert packets._checksum(answer[:20]) == packets._checksum(answer[20:]) == b"\0\0"


IPV6 = Embedding("test")


def ipv6_packet(payload=b"", *, protocol=17, source="10.160.0.9"):
    ends = b"".join(IPv6Address(IPV6.of(each)).packed for each in (source, "10.160.1.9"))
    return struct.pack("!IHBB", 6 << 28, len(payload), protocol, 64) + ends + payload


def test_each_address_has_an_embedded_ipv6_address():
    assert IPV6.network.is_private
    assert IPv6Address(IPV6.of("10.160.1.9")) in IPV6.network
    assert IPv6Network(IPV6.of("10.160.1.0/24")).num_addresses == 256
    assert IPV6.read(IPv6Address(IPV6.of("10.160.1.9")).packed) == b"\x0a\xa0\x01\x09"
    assert Embedding("other").network != IPV6.network
    assert Embedding("other").read(IPv6Address(IPV6.of("10.160.1.9")).packed) == b""


@given(st.binary(max_size=1300))
def test_ipv6_sender_gets_icmp_unreachable(payload):
    packet = ipv6_packet(payload)
    assert packets.addresses(packet, IPV6) == (b"\x0a\xa0\x00\x09", b"\x0a\xa0\x01\x09")
    assert packets.addresses(packet) is None
    answer = packets.unreachable(packet, IPV6)
    assert packets.addresses(answer, IPV6) == (b"\x0a\xa0\x01\x09", b"\x0a\xa0\x00\x09")
    assert len(answer) <= 1280
    assert answer[40:42] == b"\x01\x03"
    assert answer[48:] == packet[: 1280 - 48]
    pseudo = answer[8:40] + struct.pack("!II", len(answer) - 40, 58)
    assert packets._checksum(pseudo + answer[40:]) == b"\0\0"
    assert packets.unreachable(answer, IPV6) == b""


def test_nat_pmp_port_mapping_responses():
    assert natpmp.asks_port(8445, lifetime_s=7200).hex() == "0001000020fd20fd00001c20"
    opened = bytes.fromhex("0081000000000010 20fd c350 00001c20")
    assert natpmp.read_port(opened, 8445) == natpmp.PortMapping(50000, 7200)
    assert natpmp.read_address(bytes.fromhex("0080000000000010 c0000207")) == "192.0.2.7"
    for bad in (opened[:-1], b"\0\x81\0\2" + opened[4:], opened[:8] + bytes(8), b""):
        with pytest.raises(ValueError, match=r"response|refused|port"):
            natpmp.read_port(bad, 8445)


def test_icmp_errors_get_no_icmp_error_reply():
    assert packets.unreachable(ip_packet(b"\x03\x01" + bytes(6), protocol=1)) == b""
    assert packets.unreachable(ip_packet(b"\x08\x00" + bytes(6), protocol=1)) != b""
    assert packets.unreachable(ip_packet(b"late", fragment=1)) == b""
    assert packets.unreachable(b"") == b""
