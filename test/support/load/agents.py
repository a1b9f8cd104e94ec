"""Simulates thousands of lightweight agents in one process, with real TLS, HTTP/2 and session messages.

They serve to benchmark coordinators. Each agent opens its own connection, sends hello and periodic heartbeats, reports
assigned replicas as ready and stopped ones as gone at once, and counts the messages that it receives. Like a real agent
it requests signed assignments, so signing is part of the measurement, but it verifies no signature. With `Network` it
also takes part in the overlay and follows the service catalog. It invents usage samples when it is asked for them.
An agent that is rejected or disconnected reports that; `connect(after=...)` opens its next session.
"""

from __future__ import annotations

import asyncio
import bisect
import functools
import random
import socket
import ssl
import struct
import time
import zlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Network
from typing import Final, cast

from cloudless.api.v1 import session_pb2, types_pb2, usage_pb2
from cloudless.identity.credentials import Credentials
from cloudless.identity.spiffe import server_name
from cloudless.identity.tls import MutualTls

CONNECT: Final = "/cloudless.api.v1.SessionService/Connect"
CHANNEL: Final = "/cloudless.api.v1.SessionService/Channel"
_PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
_DATA, _HEADERS, _RST_STREAM, _SETTINGS, _PING, _GOAWAY, _WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
_ACK: Final = 1
_END_STREAM: Final = 1
_END_HEADERS: Final = 4
_WINDOW: Final = 2**31 - 1
_STREAM: Final = 1
_TCP_INFO_BYTES: Final = 120  # the offset of `tcpi_bytes_acked` in Linux's struct tcp_info
_SHARED_BYTES_MIN: Final = 2048
_HEADERS_BYTES: Final = 14 + 20 + 32


def _frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return struct.pack(">I", len(payload))[1:] + struct.pack(">BBI", kind, flags, stream) + payload


def _literal(value: bytes, *, name_index: int) -> bytes:
    return bytes([0x40 | name_index, len(value)]) + value


def _dialling(credentials: Credentials) -> ssl.SSLContext:
    context = MutualTls.of(credentials).dialling
    context.set_alpn_protocols(["h2"])
    context.set_ecdh_curve("prime256v1")  # the only group that a real agent's gRPC offers
    return context


def _wall_clock_ms() -> int:
    return time.time_ns() // 1_000_000


@dataclass
class Network:
    """One agent's copy of the overlay and the catalog. It outlives a session."""

    address: str
    subnet: str = ""
    map_digest: bytes = b""
    catalogue_digest: bytes = b""
    catalogue_revision: int = 0


@functools.lru_cache(maxsize=64)
def _parsed(data: bytes) -> session_pb2.ConnectResponse:
    """Thousands of agents get the same large messages; real ones would parse them on thousands of machines."""
    message: session_pb2.ConnectResponse = session_pb2.ConnectResponse.FromString(data)
    return message


class LoadAgent(asyncio.Protocol):
    """Created by `connect`. `connected` becomes true at Welcome. `lost` is the reason why the session ended."""

    def __init__(self, name: str, authority: str, device: types_pb2.DeviceInfo, on_word: Callable[[], None]) -> None:
        self.name = name
        self.connected = False
        self.lost = ""
        self.assigned: frozenset[str] = frozenset()
        self.heartbeats = 0
        self.acknowledged = 0
        self.signed_sets = 0
        self.renewals = 0
        self.slowest_ack_s = 0.0
        self.network: Network | None = None
        self._authority = authority
        self._device = device
        self._on_word = on_word
        self._interval_s = 1.0
        self._next_ms = 0  # the longer interval that the coordinator asks for
        self._sent_at: dict[int, float] = {}
        self._reports = 0
        self._last_stream = _STREAM
        self._addresses: dict[str, str] = {}  # by replica
        self._buffer = bytearray()
        self._message = bytearray()
        self._transport: asyncio.Transport
        self._context: ssl.SSLContext
        self._timer: asyncio.TimerHandle | None = None

    @classmethod
    async def connect(
        cls,
        name: str,
        address: str,
        credentials: Credentials,
        device: types_pb2.DeviceInfo,
        *,
        on_word: Callable[[], None] = lambda: None,
        network: Network | None = None,
        after: LoadAgent | None = None,
    ) -> LoadAgent:
        """`on_word` is called when the agent connects or disconnects, and when its assignments change or are
        renewed."""
        host, _, port = address.rpartition(":")
        context = _dialling(credentials) if after is None else after._context
        authority = server_name(credentials.trust_domain)
        made = cls(name, authority, device, on_word)
        made.network, made._context = network, context
        if after is not None:
            made.network, made.assigned, made._addresses = after.network, after.assigned, after._addresses
        await asyncio.get_running_loop().create_connection(
            lambda: made, host, int(port), ssl=context, server_hostname=authority
        )
        return made

    def wire_bytes(self) -> int:
        """Bytes on the wire of this connection so far, both ways, with the headers of IPv4, TCP and Ethernet."""
        found = self._transport.get_extra_info("socket").getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 256)
        acknowledged, received, segments_out, segments_in = struct.unpack_from("=QQII", found, _TCP_INFO_BYTES)
        return int(acknowledged + received + (segments_out + segments_in) * _HEADERS_BYTES)

    def close(self) -> None:
        """Closes without a goodbye message, as after a power loss."""
        if self._timer is not None:
            self._timer.cancel()
        self._transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        tls: ssl.SSLObject = transport.get_extra_info("ssl_object")
        assert tls.selected_alpn_protocol() == "h2"
        settings = struct.pack(">HIHI", 4, _WINDOW, 2, 0)  # INITIAL_WINDOW_SIZE, ENABLE_PUSH
        hello = session_pb2.Hello(
            boot_id=f"boot-{self.name}", instance_id="1", wall_clock_ms=_wall_clock_ms(), signed_assignments=True
        )
        hello.adaptive_heartbeat = True
        hello.device.CopyFrom(self._device)
        if self.network is not None:
            hello.catalogue = True
            hello.catalogue_partial = not self.network.map_digest
            hello.catalogue_digest = self.network.catalogue_digest
            hello.catalogue_revision = self.network.catalogue_revision
        self._transport.write(
            _PREFACE
            + _frame(_SETTINGS, 0, 0, settings)
            + _frame(_WINDOW_UPDATE, 0, 0, struct.pack(">I", _WINDOW - 65_535))
            + _frame(_HEADERS, _END_HEADERS, _STREAM, self._headers(CONNECT))
            + self._data(session_pb2.ConnectRequest(hello=hello))
        )

    def _headers(self, path: str) -> bytes:
        return (
            b"\x83\x87"  # POST, https
            + _literal(path.encode(), name_index=4)
            + _literal(self._authority.encode(), name_index=1)
            + _literal(b"application/grpc", name_index=31)
            + b"\x40\x02te\x08trailers"
        )

    def connection_lost(self, exc: BaseException | None) -> None:
        self._end(f"the connection ended: {exc or 'closed'}")

    def _end(self, why: str) -> None:
        if not self.lost:
            self.lost, self.connected = why, False
            if self._timer is not None:
                self._timer.cancel()
            self._on_word()

    @staticmethod
    def _data(message: session_pb2.ConnectRequest | session_pb2.ChannelRequest, stream: int = _STREAM) -> bytes:
        payload = message.SerializeToString()
        return _frame(_DATA, 0, stream, b"\0" + struct.pack(">I", len(payload)) + payload)

    # -- frames -------------------------------------------------------------------------------------------

    def data_received(self, data: bytes) -> None:
        buffer = self._buffer
        buffer += data
        at, end = 0, len(buffer)
        while end - at >= 9:
            length = buffer[at] << 16 | buffer[at + 1] << 8 | buffer[at + 2]
            if end - at < 9 + length:
                break
            kind, flags, start = buffer[at + 3], buffer[at + 4], at + 9
            stream, at = int.from_bytes(buffer[at + 5 : start], "big"), start + length
            if stream <= _STREAM:  # nothing on a channel matters
                self._on_frame(kind, flags, bytes(buffer[start:at]))
        del buffer[:at]

    def _on_frame(self, kind: int, flags: int, payload: bytes) -> None:
        if kind == _DATA:
            self._message += payload
            self._on_data()
        elif kind == _HEADERS and self.connected and flags & _ACK:  # END_STREAM: trailers
            self._end("the coordinator ended the session")
        elif kind == _HEADERS and flags & _ACK:
            self._end("the coordinator refused the session")
        elif kind == _PING and not flags & _ACK:
            self._transport.write(_frame(_PING, _ACK, 0, payload))
        elif kind == _SETTINGS and not flags & _ACK:
            self._transport.write(_frame(_SETTINGS, _ACK, 0))
        elif kind in (_RST_STREAM, _GOAWAY):
            self._end("the coordinator reset the session")
            self._transport.abort()

    def _on_data(self) -> None:
        while len(self._message) >= 5:
            length = int.from_bytes(self._message[1:5], "big")
            if len(self._message) < 5 + length:
                return
            data = bytes(self._message[5 : 5 + length])
            answer = _parsed(data) if length > _SHARED_BYTES_MIN else session_pb2.ConnectResponse.FromString(data)
            del self._message[: 5 + length]
            self._on_answer(answer)

    # -- the session --------------------------------------------------------------------------------------

    def _on_answer(self, answer: session_pb2.ConnectResponse) -> None:
        match answer.WhichOneof("message"):
            case "welcome":
                self.connected = True
                self._interval_s = answer.welcome.heartbeat_interval_ms / 1000 or 1.0
                self._next_ms = answer.welcome.next_heartbeat_ms
                running = [self._running(replica_id) for replica_id in sorted(self.assigned)]
                self._report(session_pb2.ReplicaReport(full=True, replicas=running))
                if (network := self.network) is not None:
                    told = session_pb2.NodeEndpoints(port=7946, addresses=[network.address], known=network.map_digest)
                    told.takes_partial = not network.map_digest
                    self._transport.write(self._data(session_pb2.ConnectRequest(endpoints=told)))
                # Spread over the interval, like agents that started at random times.
                delay_s = random.Random(self.name).random() * self._interval_s
                self._timer = asyncio.get_running_loop().call_later(delay_s, self._beat)
                self._on_word()
            case "heartbeat_ack":
                sent_at = self._sent_at.pop(answer.heartbeat_ack.sequence, None)
                self.acknowledged += 1
                self._next_ms = answer.heartbeat_ack.next_heartbeat_ms
                if sent_at is not None:
                    self.slowest_ack_s = max(self.slowest_ack_s, time.perf_counter() - sent_at)
            case "signed_assignments":
                self.signed_sets += 1
                listed = session_pb2.AssignmentList.FromString(answer.signed_assignments.assignments)
                self._obey(listed.assignments)
            case "open_channel" if answer.open_channel.HasField("usage_samples"):
                self._send_samples(answer.open_channel)
            case "lease_renewal":
                self.renewals += 1
                self._on_word()
            case "network" if self.network is not None:
                self.network.map_digest = answer.network.digest
                if answer.network.full:
                    peers = answer.network.peers  # sorted by id
                    own = peers[bisect.bisect_left(peers, self.name, key=lambda peer: peer.node_id)]
                    self.network.subnet = own.subnets[0]
                    self._on_word()
            case "catalogue" if self.network is not None and not answer.catalogue.more:
                self.network.catalogue_digest = answer.catalogue.digest
                self.network.catalogue_revision = answer.catalogue.revision

    def _send_samples(self, order: session_pb2.OpenChannel) -> None:
        """One for each minute that is asked for, up to five."""
        asked, stream = order.usage_samples, self._last_stream + 2
        self._last_stream = stream
        used = {"cpu_micros": 40_000 + self.heartbeats, "memory_bytes": 2**27, "received_bytes_per_s": 900}
        frames = [session_pb2.ChannelRequest(channel_id=order.channel_id)]
        for age_ms in reversed(range(asked.now_ms % 60_000, asked.within_ms, 60_000)[:5]):
            replicas = [{"replica_id": each, **used} for each in self.assigned]
            sample = usage_pb2.UsageSample(age_ms=age_ms, node=used, replicas=replicas)
            frames.append(session_pb2.ChannelRequest(usage_sample=sample))
        frames.append(session_pb2.ChannelRequest(end=session_pb2.ChannelEnd()))
        self._transport.write(
            _frame(_HEADERS, _END_HEADERS, stream, self._headers(CHANNEL))
            + b"".join(self._data(each, stream) for each in frames)
            + _frame(_DATA, _END_STREAM, stream)
        )

    def _running(self, replica_id: str) -> session_pb2.ReplicaObservation:
        if self.network is not None and self.network.subnet and replica_id not in self._addresses:
            self._addresses[replica_id] = str(IPv4Network(self.network.subnet)[2 + len(self._addresses) % 250])
        status = types_pb2.ReplicaStatus(
            phase=types_pb2.REPLICA_PHASE_READY, runtime="fake", address=self._addresses.get(replica_id, "")
        )
        return session_pb2.ReplicaObservation(replica_id=replica_id, status=status)

    def _obey(self, wanted: Sequence[session_pb2.Assignment]) -> None:
        report = session_pb2.ReplicaReport()
        for assignment in wanted:
            if assignment.stopping:
                report.replicas.add(replica_id=assignment.replica_id, gone=True)
            elif assignment.replica_id not in self.assigned:
                report.replicas.append(self._running(assignment.replica_id))
        self.assigned = frozenset(a.replica_id for a in wanted if not a.stopping)
        if report.replicas:
            self._report(report)
        self._on_word()

    def _report(self, report: session_pb2.ReplicaReport) -> None:
        self._reports += 1
        report.sequence = self._reports
        self._transport.write(self._data(session_pb2.ConnectRequest(report=report)))

    def _beat(self) -> None:
        self.heartbeats += 1
        beat = session_pb2.Heartbeat(sequence=self.heartbeats, wall_clock_ms=_wall_clock_ms(), next_ms=self._next_ms)
        # Vary the usage in each heartbeat, as on a busy device.
        busy = (zlib.crc32(self.name.encode()) + 37 * self.heartbeats) % 200
        beat.usage.cpu_millis, beat.usage.memory_bytes, beat.usage.rtt_us = 100 + busy, 2**28 + (busy << 16), 900 + busy
        beat.usage.battery_percent, beat.usage.power_source, beat.usage.sampled = -1, "mains", True
        self._sent_at[self.heartbeats] = time.perf_counter()
        self._transport.write(self._data(session_pb2.ConnectRequest(heartbeat=beat)))
        self._timer = asyncio.get_running_loop().call_later(self._next_ms / 1000 or self._interval_s, self._beat)
