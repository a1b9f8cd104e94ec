"""Fuzzes the mesh's UDP port and the contents of its datagrams."""

from contextlib import suppress
from ipaddress import IPv6Address

from hypothesis import given
from hypothesis import strategies as st

from cloudless.core.overlay import natpmp, packets, relay, stun
from cloudless.core.overlay.embedded import Embedding

IPV6 = Embedding("test")
inside = IPv6Address(IPV6.of("10.160.0.9")).packed
heads = st.sampled_from(
    [b"", b"\x00", b"\x40", b"\xc0\0\0\0\1", b"\xc0\0\0\0\1\x08", b"\xff" * 6, b"\x45\x00\x00\x1c", b"\x4f"]
    + [bytes((0x60, 0, 0, 0, 0, size, protocol, 64)) + 2 * inside for size in (0, 8) for protocol in (17, 58)]
)
datagrams = st.builds(
    lambda head, rest, pad: head + rest + bytes(pad), heads, st.binary(max_size=64), st.sampled_from([0, 1200])
)


@given(datagrams)
def test_any_datagram_yields_a_bounded_connection_id(datagram):
    name = packets.connection_id(datagram)
    assert len(name) <= 20
    assert name in datagram
    if packets.may_begin(datagram):
        assert len(datagram) >= 1200


@given(datagrams)
def test_packet_yields_two_addresses_or_none(packet):
    addresses = packets.addresses(packet, IPV6)
    if addresses is not None:
        assert [len(address) for address in addresses] == [4, 4]
    answer = packets.unreachable(packet, IPV6)
    assert answer == b"" or packets.addresses(answer, IPV6) is not None
    assert packets.unreachable(answer, IPV6) == b""


@given(st.binary(max_size=20) | st.binary(min_size=14, max_size=14).map(lambda rest: b"\0\x81" + rest))
def test_natpmp_response_is_parsed_or_refused(answer):
    with suppress(ValueError):
        opened = natpmp.read_port(answer, 8445)
        assert 0 < opened.port < 65536
        assert opened.lifetime_s > 0
    with suppress(ValueError):
        assert natpmp.read_address(answer).count(".") == 3


messages = st.builds(
    lambda kind, transaction, attributes: stun.encode(stun.Message(kind, transaction, attributes)),
    st.sampled_from([stun.REQUEST, stun.SUCCESS, 0x0111]),
    st.binary(min_size=12, max_size=12),
    st.dictionaries(
        st.sampled_from([stun.USERNAME, stun.XOR_MAPPED_ADDRESS, stun.COOKIE, stun.PROOF, stun.PROOF_KEY, 0x0003]),
        st.binary(max_size=24),
    ),
)
SOURCE = ("192.0.2.1", 1111)


@given(
    st.one_of(
        messages,
        datagrams,
        st.binary(max_size=64).map(lambda rest: relay.RELAYED + rest),
        st.tuples(messages, st.integers(0, 80), st.binary(max_size=4)).map(
            lambda cut: cut[0][: cut[1]] + cut[2] + cut[0][cut[1] + len(cut[2]) :]
        ),
    )
)
def test_relay_reply_to_an_unauthenticated_sender_is_bounded(datagram):
    answer = stun.decode(datagram)
    assert answer is None or stun.mapped(answer) is None or stun.encode(answer)
    to = relay.Relay(
        b"s", is_key=lambda *_: True, is_proof=lambda *_: False, is_member=lambda _: False, bytes_per_s=1000
    )
    out = to.take(datagram, SOURCE, now=1.0)
    assert len(to) == 0
    assert out is None or (out[1] == SOURCE and len(out[0]) <= len(datagram) + 12)
