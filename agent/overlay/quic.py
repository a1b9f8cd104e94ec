"""Creates QUIC connections between nodes, on aioquic: mutual TLS 1.3 with certificates of the fabric.

aioquic's public interface cannot make a server request a client certificate. Every use of its private interface is in
this module and has a test (`test/unit/agent/overlay/test_quic.py`), and the version is pinned exactly.

Both ends of a connection see one fixed address (`PEER`). The layer below chooses the real destination, so a node may
change its address no matter which side opened the connection.
"""

import ssl
import time
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, cast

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
from OpenSSL import crypto

from cloudless.agent.overlay import metrics
from cloudless.core.overlay.packets import CONNECTION_ID_BYTES
from cloudless.identity.certificates import ends_at_ms
from cloudless.identity.credentials import Credentials
from cloudless.identity.keys import load_key_pem

PROTOCOL: Final = "cloudless-mesh/1"
PEER: Final = ("peer", 0)
OVERHEAD_BYTES: Final = 42  # a datagram's overhead beyond the packet that it carries
IDLE_TIMEOUT_S: Final = 60.0
_IN_FLIGHT_BYTES_MAX: Final = 32 * 2**20
CIPHER: Final = tls.CipherSuite.TLS_CHACHA20_POLY1305_SHA256
_ACK_DELAY_S: Final = 0.01  # peers assume a delay of up to 25 ms
_REASON_LENGTH_MAX: Final = 120


class _InnerControl(QuicCongestionControl):
    """Disables congestion control, because the tunnelled connections have their own (RFC 9484, 8.2). Unacknowledged
    data is still bounded, so that a silent peer cannot consume memory."""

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
        """Subtracts the lost packets from the bytes in flight and counts them, without reducing the window."""
        packets = list(packets)
        self.bytes_in_flight -= sum(packet.sent_bytes for packet in packets)
        metrics.PACKETS_LOST.inc(len(packets))

    def on_persistent_congestion(self) -> None:
        """Does nothing: the tunnelled connections react to congestion."""

    def on_rtt_measurement(self, *, now: float, rtt: float) -> None:
        """Does nothing: the tunnelled connections measure their own round trips."""


register_congestion_control("inner", _InnerControl)


class _NoPacer:
    """Disables pacing: the inner connections pace themselves, and here it would cost a wake-up for every 16 packets."""

    def next_send_time(self, now: float) -> None:
        return None

    def update_after_send(self, now: float) -> None:
        """Does nothing."""

    def update_rate(self, congestion_window: int, smoothed_rtt: float) -> None:
        """Does nothing."""

    def update_max_datagram_size(self, *, max_datagram_size: int) -> None:
        """Does nothing."""


class MeshConfiguration(QuicConfiguration):
    own: Credentials


def configuration(credentials: Credentials, *, is_client: bool, mtu: int) -> MeshConfiguration:
    """Returns the configuration for connections that carry packets of up to `mtu` bytes. Raises ValueError for invalid
    credentials."""
    made = MeshConfiguration(
        alpn_protocols=[PROTOCOL],
        # AES-GCM has to change keys after 8 million packets (RFC 9001, 6.6), which takes only minutes here.
        cipher_suites=[CIPHER],
        congestion_control_algorithm="inner",
        connection_id_length=CONNECTION_ID_BYTES,
        idle_timeout=IDLE_TIMEOUT_S,
        is_client=is_client,
        max_datagram_frame_size=65535,
        max_datagram_size=max(1200, mtu + OVERHEAD_BYTES),
        supported_versions=[QuicProtocolVersion.VERSION_1],
        verify_mode=ssl.CERT_NONE,  # `_verifying` checks the peers of both ends
    )
    made.own = credentials
    chain = x509.load_pem_x509_certificates(credentials.chain_pem)
    made.certificate, made.certificate_chain = chain[0], chain[1:]
    made.private_key = load_key_pem(credentials.key_pem)
    return made


def dial(made: QuicConfiguration, *, now: float) -> QuicConnection:
    """Starts an outbound connection."""
    connection = _unpaced(_Mutual(configuration=made))
    connection.connect(PEER, now=now)
    return connection


def accept(made: QuicConfiguration, *, original_id: bytes) -> QuicConnection:
    """Creates an inbound connection, whose client must present a certificate of this fabric."""
    return _unpaced(_Mutual(configuration=made, original_destination_connection_id=original_id))


def _unpaced(connection: QuicConnection) -> QuicConnection:
    """Disables packet pacing on the connection, and returns it."""
    connection._loss._pacer = _NoPacer()  # type: ignore[assignment]
    return connection


class _Mutual(QuicConnection):
    def _initialize(self, peer_cid: bytes) -> None:
        """Initializes TLS, and patches it to require and verify a fabric certificate from the peer."""
        super()._initialize(peer_cid)  # type: ignore[no-untyped-call, unused-ignore]
        context: Any = self.tls
        own = cast(MeshConfiguration, self.configuration).own
        if self.configuration.is_client:
            context._client_handle_certificate_verify = _verifying(
                context, context._client_handle_certificate_verify, own
            )
            return
        context._request_client_certificate = True
        context._server_handle_certificate = _refusing_none(context, context._server_handle_certificate)
        context._server_handle_certificate_verify = _verifying(context, context._server_handle_certificate_verify, own)


def _refusing_none(context: Any, handle: Callable[[object], None]) -> Callable[[object], None]:
    """Wraps aioquic's certificate handler so that it refuses a client without a certificate."""

    def handle_certificate(message: object) -> None:
        """Processes the Certificate message, and fails the handshake if the peer sent none."""
        handle(message)
        if context._peer_certificate is None:
            raise tls.AlertHandshakeFailure("a certificate of the fabric is required")

    return handle_certificate


def _verifying(context: Any, handle: Callable[[object], None], own: Credentials) -> Callable[[object], None]:
    """Wraps aioquic's CertificateVerify handler so that it first checks the peer's chain with `verify`."""

    def handle_certificate_verify(message: object) -> None:
        """Verifies the peer's certificate chain, and then its possession of the key."""
        verify(context._peer_certificate, context._peer_certificate_chain, own, now_ms=int(time.time() * 1000))
        handle(message)  # verifies possession of the certificate's key

    return handle_certificate_verify


def verify(leaf: x509.Certificate, chain: Sequence[x509.Certificate], own: Credentials, *, now_ms: int) -> None:
    """Checks a peer's certificate against the fabric's roots. Raises a `tls.Alert`.

    No node can renew while the coordinators are down, so an expired certificate is accepted if it was valid when this
    node's own was issued. The member list, which pins each peer's key, decides who belongs to the overlay.
    """
    if now_ms >= ends_at_ms(leaf) and not own.predates(ends_at_ms(leaf)):
        raise tls.AlertCertificateExpired("Certificate is no longer valid")
    store = crypto.X509Store()
    store.set_time(leaf.not_valid_before_utc)
    try:
        for root in x509.load_pem_x509_certificates(own.bundle_pem):
            store.add_cert(crypto.X509.from_cryptography(root))
        shown, *issuers = map(crypto.X509.from_cryptography, (leaf, *chain))
        crypto.X509StoreContext(store, shown, issuers).verify_certificate()
    except (crypto.Error, crypto.X509StoreContextError) as error:
        raise tls.AlertBadCertificate(str(error)) from error


def answer_in_batches(connection: QuicConnection) -> None:
    """Delays acknowledgements by a few milliseconds to batch them, as nothing is retransmitted here."""
    connection._ack_delay = _ACK_DELAY_S


# The fast path shares connections with aioquic: either sender takes the next packet number, and aioquic acknowledges
# for both.


def next_number(connection: QuicConnection) -> int:
    """Returns the connection's next packet number, without advancing it."""
    return connection._packet_number


def peer_id(connection: QuicConnection) -> bytes:
    """Returns the peer's connection id."""
    return connection._peer_cid.cid


def secrets(connection: QuicConnection) -> tuple[bytes, bytes, int] | None:
    """Returns the traffic secrets for sending and receiving, and their key phase (RFC 9001, 5 and 6). Returns None if
    the cipher is not ChaCha20-Poly1305, or there are no keys yet."""
    pair = connection._cryptos[tls.Epoch.ONE_RTT]
    if pair.send.secret is None or pair.recv.secret is None or pair.send.cipher_suite != CIPHER:
        return None
    return pair.send.secret, pair.recv.secret, pair.recv.key_phase


def keys(secret: bytes) -> bytes:
    """Derives the key, IV and header protection key from a traffic secret, and concatenates them."""
    return b"".join(derive_key_iv_hp(cipher_suite=CIPHER, secret=secret, version=QuicProtocolVersion.VERSION_1))


def catch_up(
    connection: QuicConnection, *, next_number: int, largest: int, taken: Sequence[tuple[int, int]], now: float
) -> None:
    """Updates aioquic with the fast path's traffic. `next_number` is the next packet number to send, `largest` the
    highest one received, and `taken` the ranges to acknowledge."""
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
    """From now on, counts the fast path's packets as lost if an acknowledgement of later packets omits them."""
    counted, handle = connection._packet_number, connection._loss.on_ack_received

    def on_ack_received(*, ack_rangeset: RangeSet, space: QuicPacketSpace, **others: Any) -> None:
        """Counts the gaps in an acknowledgment as lost packets, and passes it to the original handler."""
        nonlocal counted
        if space.is_application_data and ack_rangeset.stop > counted:
            came = sum(acked.stop - max(acked.start, counted) for acked in ack_rangeset if acked.stop > counted)
            metrics.PACKETS_LOST.inc(ack_rangeset.stop - counted - came)
            counted = ack_rangeset.stop
        handle(ack_rangeset=ack_rangeset, space=space, **others)

    connection._loss.on_ack_received = on_ack_received  # type: ignore[method-assign]


def answer(connection: QuicConnection, *, now: float) -> None:
    """Schedules an acknowledgement of the received packets."""
    space = connection._spaces[tls.Epoch.ONE_RTT]
    if space.ack_at is None:
        space.ack_at = now + _ACK_DELAY_S


def newest_packet(connection: QuicConnection) -> int:
    """Returns the highest authentic packet number received after the handshake. That packet's source is the peer's
    current address (RFC 9000, 9.3)."""
    space = connection._spaces.get(tls.Epoch.ONE_RTT)
    return -1 if space is None else space.largest_received_packet


def waiting(connection: QuicConnection) -> int:
    """Returns how many datagrams are still to be sent."""
    return len(connection._datagrams_pending)


def unanswered(connection: QuicConnection) -> int:
    """Returns how many packets the peer should have acknowledged and has not."""
    return sum(space.ack_eliciting_in_flight for space in connection._spaces.values())


def rtt_s(connection: QuicConnection) -> float:
    """Returns the smoothed round-trip time; 0 if none was measured."""
    return connection._loss._rtt_smoothed if connection._loss._rtt_initialized else 0


def why_closed(connection: QuicConnection) -> str:
    """Returns the close reason given by either side, or "". It may come from an unauthenticated peer."""
    event = connection.closing_event
    reason = event.reason_phrase if event is not None else ""
    return "".join(letter for letter in reason[:_REASON_LENGTH_MAX] if letter.isprintable())
