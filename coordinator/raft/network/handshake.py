"""Authenticates a peer by TLS, its certificate and the hello (raft.proto), before any Raft message is read."""

import asyncio
import socket
import ssl
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

from google.protobuf.message import DecodeError

from cloudless.aio.clock import Clock
from cloudless.api.v1 import raft_pb2 as pb
from cloudless.coordinator.raft.network.frames import FrameConnection, FrameError
from cloudless.errors import FailedPrecondition, InvalidArgument, Unauthenticated
from cloudless.identity.channel import ServerCertificate
from cloudless.identity.csr import CertificateInfo, read_certificate
from cloudless.identity.spiffe import COORDINATOR, server_name
from cloudless.identity.tls import MutualTls, failure_reason

PROTOCOL: Final = 1
PROTOCOL_OLDEST: Final = 1
_TEXT_MAX: Final = 200  # limit on peer-supplied text in reports
_EXPIRY_CHECK_S: Final = 30.0  # the wall clock may jump


@dataclass(frozen=True, slots=True)
class Refusal:
    """Describes a rejected connection. `reason` is CamelCase and from a fixed set; `detail` is human-readable. `peer`:
    host:port. `claimed`: the member id that the peer claimed, or that was dialled. `certificate`: its verified SPIFFE
    id. Both are "" if the handshake did not get that far. `dialled`: the connection was outbound."""

    reason: str
    detail: str
    peer: str
    claimed: str = ""
    certificate: str = ""
    dialled: bool = False


@dataclass(frozen=True, slots=True)
class TransportTiming:
    """Times are in seconds. `hello_s`: the timeout for TLS and the hello together. `silence_s`: a connection breaks
    when packets stay unacknowledged this long (rounded to whole seconds, except for TCP's user timeout). `retry_*`:
    bounds of the exponential backoff between dials. `pending_max`: the limit on inbound connections without a hello;
    above it, the oldest is dropped."""

    hello_s: float = 5.0
    connect_s: float = 3.0
    silence_s: float = 2.0
    retry_s_min: float = 0.05
    retry_s_max: float = 1.0
    pending_max: int = 32


class Refused(Exception):
    def __init__(self, reason: str, detail: str) -> None:
        super().__init__(detail)
        self.reason, self.detail = reason, detail


class Handshaker:
    """Presents this member's identity and verifies its peers'. `cluster_id` returns "" while it is unknown."""

    def __init__(
        self, member_id: str, *, identity: ServerCertificate, trust_domain: str, cluster_id: Callable[[], str]
    ) -> None:
        self.member_id = member_id
        self.server_name = server_name(trust_domain)
        self.removed: frozenset[str] = frozenset()
        self._identity = identity
        self._trust_domain = trust_domain
        self._cluster_id = cluster_id
        self._tls: tuple[object, MutualTls] | None = None

    def contexts(self) -> MutualTls:
        """Returns the TLS contexts for the current certificate. Raises ssl.SSLError, OSError."""
        current = self._identity.current
        if self._tls is None or self._tls[0] is not current:
            self._tls = current, MutualTls.of(current)
        return self._tls[1]

    def identify(self, connection: FrameConnection) -> CertificateInfo:
        """Parses the peer's certificate, which TLS has verified. Raises Refused."""
        try:
            return read_certificate(ssl.DER_cert_to_PEM_cert(connection.peer_certificate_der).encode())
        except Unauthenticated as error:
            raise Refused(error.reason, error.message) from None

    def check_coordinator(self, info: CertificateInfo) -> None:
        """Raises Refused unless the peer is a coordinator of this trust domain. Call it before reading or sending
        anything."""
        who = info.spiffe_id
        if who.trust_domain != self._trust_domain or who.kind != COORDINATOR:
            raise Refused("NotACoordinator", f"{who} is not a coordinator of {self._trust_domain}")

    def hello(self, to: str, *, takes_answers: bool = False) -> bytes:
        """Returns this member's serialized hello message for the member `to`."""
        hello = pb.MemberHello(
            protocol=PROTOCOL,
            protocol_oldest=PROTOCOL_OLDEST,
            member_id=self.member_id,
            to=to,
            takes_answers=takes_answers,
            cluster_id=self._cluster_id(),
        )
        return bytes(hello.SerializeToString())

    def check_hello(self, frame: bytes, info: CertificateInfo) -> tuple[str, bytes]:
        """Checks the hello on an inbound connection. Returns the verified member id and the welcome. Raises Refused."""
        hello = _parsed(pb.MemberHello, frame)
        claimed = hello.member_id
        if claimed != info.spiffe_id.name:
            raise Refused(
                "WrongMember", f"it claims to be {claimed[:_TEXT_MAX]} with the certificate of {info.spiffe_id}"
            )
        if hello.protocol < PROTOCOL_OLDEST or hello.protocol_oldest > PROTOCOL:
            raise Refused(
                "UnknownProtocol",
                f"the peer supports protocols {hello.protocol_oldest} to {hello.protocol}, this member "
                f"{PROTOCOL_OLDEST} to {PROTOCOL}",
            )
        if claimed == self.member_id:
            raise Refused("OwnId", f"another process has the id of this member, {claimed}")
        if hello.to != self.member_id:
            raise Refused("WrongAddress", f"the peer dialled {hello.to[:_TEXT_MAX]}, but this is {self.member_id}")
        self._check_membership(claimed, hello.cluster_id)
        welcome = pb.MemberWelcome(
            protocol=min(PROTOCOL, hello.protocol), member_id=self.member_id, cluster_id=self._cluster_id()
        )
        return claimed, bytes(welcome.SerializeToString())

    def check_dialled(self, member: str, info: CertificateInfo) -> None:
        """Checks the certificate on an outbound connection, before anything is sent. Raises Refused."""
        self.check_coordinator(info)
        if info.spiffe_id.name != member:
            raise Refused("WrongMember", f"{member} was dialled, but the certificate belongs to {info.spiffe_id}")

    def check_welcome(self, member: str, frame: bytes) -> None:
        """Checks the welcome on an outbound connection. Raises Refused, or ConnectionRefusedError if the peer
        refused."""
        welcome = _parsed(pb.MemberWelcome, frame)
        if welcome.refused:
            raise ConnectionRefusedError(f"{welcome.refused[:_TEXT_MAX]}: {welcome.message[:_TEXT_MAX]}")
        if welcome.member_id != member or not PROTOCOL_OLDEST <= welcome.protocol <= PROTOCOL:
            raise Refused(
                "BadHello",
                f"unexpected welcome from {welcome.member_id[:_TEXT_MAX]!r} with protocol {welcome.protocol}",
            )
        self._check_membership(member, welcome.cluster_id)

    def refusal(self, refused: Refused) -> bytes:
        """Returns the message that a rejected peer gets before its connection is closed."""
        welcome = pb.MemberWelcome(
            protocol=PROTOCOL, member_id=self.member_id, refused=refused.reason, message=refused.detail
        )
        return bytes(welcome.SerializeToString())

    def _check_membership(self, member: str, cluster_id: str) -> None:
        """Raises Refused if the member was removed, or belongs to another known cluster."""
        if member in self.removed:
            raise Refused("Removed", f"{member} was removed from the cluster")
        ours = self._cluster_id()
        if ours and cluster_id and ours != cluster_id:
            raise Refused("WrongCluster", f"{member} belongs to cluster {cluster_id[:_TEXT_MAX]}, not {ours}")


def claimed_id(frame: bytes) -> str:
    """Returns the unverified member id in a hello, for reports."""
    try:
        return str(pb.MemberHello.FromString(frame).member_id)[:_TEXT_MAX]
    except DecodeError:
        return ""


def takes_answers(frame: bytes) -> bool:
    """Returns whether the sender of this checked hello also receives on its connection."""
    return bool(pb.MemberHello.FromString(frame).takes_answers)


def failure(error: BaseException, *, secured: bool) -> tuple[str, str]:
    """Maps a connection error to a refusal's reason and detail. The reason is "" if the peer just disconnected.
    `secured`: the TLS handshake had completed."""
    if isinstance(error, FrameError):
        return "BadHello", str(error)
    if isinstance(error, TimeoutError) and secured:
        return "HelloTimeout", "the peer did not send a hello in time"
    reason = failure_reason(error)
    if reason == "HandshakeTimeout":
        return reason, "the peer did not finish the TLS handshake in time"
    return reason, str(error)[:_TEXT_MAX]


def close_at_expiry(
    connection: FrameConnection, info: CertificateInfo, clock: Clock, again: Callable[[], None]
) -> asyncio.TimerHandle | None:
    """Closes the connection if the peer's certificate has expired. Otherwise schedules `again` for no later than the
    expiry."""
    left_s = (info.expires_at_ms - clock.now_ms()) / 1000
    if left_s <= 0:
        connection.abort(ConnectionAbortedError("its certificate has expired"))
        return None
    return asyncio.get_running_loop().call_later(min(left_s + 0.001, _EXPIRY_CHECK_S), again)


def tune(sock: Any, timing: TransportTiming) -> None:
    """Disables Nagle's algorithm, and enables keepalives to detect a dead link."""
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in (  # some systems lack some of these options
        ("TCP_KEEPIDLE", max(1, round(timing.silence_s / 2))),
        ("TCP_KEEPINTVL", 1),
        ("TCP_KEEPCNT", max(1, round(timing.silence_s / 2))),
        ("TCP_USER_TIMEOUT", round(timing.silence_s * 1000)),
    ):
        option = getattr(socket, name, None)
        if option is not None:
            sock.setsockopt(socket.IPPROTO_TCP, option, value)


def bind(listen: str) -> socket.socket:
    """Returns a socket bound to host:port, port 0 for any. Raises FailedPrecondition (PortInUse), InvalidArgument."""
    host, separator, port = listen.rpartition(":")
    bare = host.removeprefix("[").removesuffix("]")
    if not separator or not host or not port.isascii() or not port.isdigit() or int(port) > 65535:
        raise InvalidArgument(f"listen.member {listen[:_TEXT_MAX]!r} is not HOST:PORT", reason="BadSetting")
    try:
        family, kind, protocol, _, address = socket.getaddrinfo(
            bare, int(port), type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        )[0]
        bound = socket.socket(family, kind, protocol)
    except OSError as error:
        raise InvalidArgument(f"listen.member: no address for {bare!r}: {error}", reason="BadSetting") from error
    try:
        bound.setblocking(False)
        bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        bound.bind(address)
    except OSError as error:
        bound.close()
        raise FailedPrecondition(
            f"cannot listen on {listen} (listen.member): the port is in use, or the address is not this host's",
            reason="PortInUse",
            remedy="stop the process that uses the port, or set listen.member to another address",
        ) from error
    return bound


def _parsed(kind: type[Any], frame: bytes) -> Any:
    """Parses the frame as this hello message type, or raises Refused."""
    try:
        return kind.FromString(frame)
    except DecodeError:
        raise Refused("BadHello", "the peer's first message is not a hello") from None
