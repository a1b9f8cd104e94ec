"""QUIC connections between nodes, on aioquic: mutual TLS 1.3 with certificates of the fabric.

aioquic's public interface cannot make a server request a client certificate. Every use of its private interface is in
this module and has a test (`test/unit/agent/overlay/test_quic.py`), and the version is pinned exactly.

Both ends of a connection see one fixed address (`PEER`). The layer below chooses the real destination, so a node may
change its address no matter which side opened the connection.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

from aioquic import tls
from aioquic.quic.configuration import QuicConfiguration
from aioquic.quic.congestion.base import QuicCongestionControl, register_congestion_control
from aioquic.quic.connection import QuicConnection
from aioquic.quic.crypto import derive_key_iv_hp
from aioquic.quic.packet import QuicProtocolVersion
from aioquic.quic.packet_builder import QuicSentPacket
from aioquic.quic.rangeset import RangeSet
from aioquic.quic.recovery import MAX_ACK_RANGES, QuicPacketSpace
from cryptography import x509

from cloudless.agent.overlay import metrics
from cloudless.core.overlay.packets import CONNECTION_ID_BYTES
from cloudless.identity.credentials import Credentials
from cloudless.identity.keys import load_key_pem

PROTOCOL: Final = "cloudless-mesh/1"
PEER: Final = ("peer", 0)
OVERHEAD_BYTES: Final = 42  # what a datagram has beside the packet that it carries
IDLE_TIMEOUT_S: Final = 60.0
_IN_FLIGHT_BYTES_MAX: Final = 32 * 2**20
CIPHER: Final = tls.CipherSuite.TLS_CHACHA20_POLY1305_SHA256
_ACK_DELAY_S: Final = 0.01  # what a peer reckons with is 25 ms
_REASON_LENGTH_MAX: Final = 120


class _InnerControl(QuicCongestionControl):
    """No congestion control: what is carried is packets of connections that have their own (RFC 9484, 8.2). What is
    unanswered is bounded all the same, so that a peer that fell silent costs no memory."""

    def __init__(self, *, max_datagram_size: int) -> None:
        super().__init__(max_datagram_size=max_datagram_size)
        self.congestion_window = _IN_FLIGHT_BYTES_MAX

    def on_packet_sent(self, *, packet: QuicSentPacket) -> None:
        self.bytes_in_flight += packet.sent_bytes

    def on_packet_acked(self, *, now: float, packet: QuicSentPacket) -> None:
        self.bytes_in_flight -= packet.sent_bytes

    def on_packets_expired(self, *, packets: Iterable[QuicSentPacket]) -> None:
        self.bytes_in_flight -= sum(packet.sent_bytes for packet in packets)

    def on_packets_lost(self, *, now: float, packets: Iterable[QuicSentPacket]) -> None:
        packets = list(packets)
        self.bytes_in_flight -= sum(packet.sent_bytes for packet in packets)
        metrics.PACKETS_LOST.inc(len(packets))

    def on_persistent_congestion(self) -> None:
        """It is the inner connections' business."""

    def on_rtt_measurement(self, *, now: float, rtt: float) -> None:
        """It is the inner connections' business."""


register_congestion_control("inner", _InnerControl)


class _NoPacer:
    """The inner connections pace themselves; a pause here would be a wake-up for every 16 packets."""

    def next_send_time(self, now: float) -> None:
        return None

    def update_after_send(self, now: float) -> None:
        """Nothing is counted."""

    def update_rate(self, congestion_window: int, smoothed_rtt: float) -> None:
        """There is none."""


def configuration(credentials: Credentials, *, is_client: bool, mtu: int) -> QuicConfiguration:
    """For connections that carry packets of up to `mtu` bytes. Raises ValueError for credentials that are none."""
    made = QuicConfiguration(
        alpn_protocols=[PROTOCOL],
        # AES-GCM has to change keys after 8 million packets (RFC 9001, 6.6), which is minutes here.
        cipher_suites=[CIPHER],
        congestion_control_algorithm="inner",
        connection_id_length=CONNECTION_ID_BYTES,
        idle_timeout=IDLE_TIMEOUT_S,
        is_client=is_client,
        max_datagram_frame_size=65535,
        max_datagram_size=max(1200, mtu + OVERHEAD_BYTES),
        supported_versions=[QuicProtocolVersion.VERSION_1],
        cadata=credentials.bundle_pem,
    )
    chain = x509.load_pem_x509_certificates(credentials.chain_pem)
    made.certificate, made.certificate_chain = chain[0], chain[1:]
    made.private_key = load_key_pem(credentials.key_pem)
    return made


def dial(made: QuicConfiguration, *, now: float) -> QuicConnection:
    """A connection that this node begins."""
    connection = _unpaced(QuicConnection(configuration=made))
    connection.connect(PEER, now=now)
    return connection


def accept(made: QuicConfiguration, *, original_id: bytes) -> QuicConnection:
    """A connection that another node begins, which must show a certificate of this fabric."""
    return _unpaced(_Accepting(configuration=made, original_destination_connection_id=original_id))


def _unpaced(connection: QuicConnection) -> QuicConnection:
    connection._loss._pacer = _NoPacer()  # type: ignore[assignment]
    return connection


class _Accepting(QuicConnection):
    def _initialize(self, peer_cid: bytes) -> None:
        super()._initialize(peer_cid)  # type: ignore[no-untyped-call, unused-ignore]
        context: Any = self.tls
        context._request_client_certificate = True
        context._server_handle_certificate = _refusing_none(context, context._server_handle_certificate)
        context._server_handle_certificate_verify = _verifying(
            context, context._server_handle_certificate_verify, self.configuration.cadata
        )


def _refusing_none(context: Any, handle: Callable[[Any], None]) -> Callable[[Any], None]:
    def handle_certificate(message: Any) -> None:
        handle(message)
        if context._peer_certificate is None:
            raise tls.AlertHandshakeFailure("a certificate of the fabric is required")

    return handle_certificate


def _verifying(context: Any, handle: Callable[[Any], None], bundle: bytes | None) -> Callable[[Any], None]:
    def handle_certificate_verify(message: Any) -> None:
        tls.verify_certificate(
            certificate=context._peer_certificate, chain=context._peer_certificate_chain, cadata=bundle
        )
        handle(message)  # that it has the certificate's key

    return handle_certificate_verify


def answer_in_batches(connection: QuicConnection) -> None:
    """Has what arrives acknowledged after some milliseconds, and not after each one: nothing here is sent again."""
    connection._ack_delay = _ACK_DELAY_S


# The fast path shares connections with aioquic: who sends takes the next number, and aioquic acknowledges for both.


def next_number(connection: QuicConnection) -> int:
    """That of the next packet."""
    return connection._packet_number


def peer_id(connection: QuicConnection) -> bytes:
    """By which the peer knows the connection."""
    return connection._peer_cid.cid


def secrets(connection: QuicConnection) -> tuple[bytes, bytes, int] | None:
    """Those that the keys for sending and for receiving come from, and their phase (RFC 9001, 5 and 6). None: it is
    another cipher than ChaCha20-Poly1305, or there are none yet."""
    pair = connection._cryptos[tls.Epoch.ONE_RTT]
    if pair.send.secret is None or pair.recv.secret is None or pair.send.cipher_suite != CIPHER:
        return None
    return pair.send.secret, pair.recv.secret, pair.recv.key_phase


def keys(secret: bytes) -> bytes:
    """Key, IV and header's key."""
    return b"".join(derive_key_iv_hp(cipher_suite=CIPHER, secret=secret, version=QuicProtocolVersion.VERSION_1))


def catch_up(
    connection: QuicConnection, *, next_number: int, largest: int, taken: Sequence[tuple[int, int]], now: float
) -> None:
    """What was sent and received without aioquic: `next_number` is that of the next packet, `largest` the highest one
    that came; the ranges `taken` are to be acknowledged."""
    space = connection._spaces[tls.Epoch.ONE_RTT]
    connection._packet_number = next_number
    space.largest_sent_packet = max(space.largest_sent_packet, next_number - 1)
    if largest > space.largest_received_packet:
        space.largest_received_packet, space.largest_received_time = largest, now
        space.expected_packet_number = max(space.expected_packet_number, largest + 1)
    for start, stop in taken:
        space.ack_queue.add(start, stop)
        if len(space.ack_queue) > MAX_ACK_RANGES:
            space.ack_queue.shift()
    if taken and not connection.is_closing():
        connection._close_at = now + connection._idle_timeout()
        answer(connection, now=now)


def count_losses(connection: QuicConnection) -> None:
    """Has packets counted that were sent without aioquic from now on and did not arrive: those that are left out when
    later ones are acknowledged."""
    counted, handle = connection._packet_number, connection._loss.on_ack_received

    def on_ack_received(*, ack_rangeset: RangeSet, space: QuicPacketSpace, **others: Any) -> None:
        nonlocal counted
        if space.is_application_data and ack_rangeset.stop > counted:
            came = sum(each.stop - max(each.start, counted) for each in ack_rangeset if each.stop > counted)
            metrics.PACKETS_LOST.inc(ack_rangeset.stop - counted - came)
            counted = ack_rangeset.stop
        handle(ack_rangeset=ack_rangeset, space=space, **others)

    connection._loss.on_ack_received = on_ack_received  # type: ignore[method-assign]


def answer(connection: QuicConnection, *, now: float) -> None:
    """Has what was taken acknowledged soon."""
    space = connection._spaces[tls.Epoch.ONE_RTT]
    if space.ack_at is None:
        space.ack_at = now + _ACK_DELAY_S


def newest_packet(connection: QuicConnection) -> int:
    """The highest number of the packets that came from the peer and were authentic, once the handshake is over. A peer
    is where its newest packet came from (RFC 9000, 9.3)."""
    space = connection._spaces.get(tls.Epoch.ONE_RTT)
    return -1 if space is None else space.largest_received_packet


def waiting(connection: QuicConnection) -> int:
    """How many datagrams are still to be sent."""
    return len(connection._datagrams_pending)


def unanswered(connection: QuicConnection) -> int:
    """How many packets the peer should have acknowledged and has not."""
    return sum(space.ack_eliciting_in_flight for space in connection._spaces.values())


def rtt_s(connection: QuicConnection) -> float:
    """The usual round trip; 0: none was measured."""
    return connection._loss._rtt_smoothed


def why_closed(connection: QuicConnection) -> str:
    """What this side or the other gave as the reason; empty: none. It may be a stranger's word."""
    event = connection._close_event
    reason = event.reason_phrase if event is not None else ""
    return "".join(letter for letter in reason[:_REASON_LENGTH_MAX] if letter.isprintable())
