"""Multiplexes QUIC connections on the UDP socket: dispatches datagrams, sends pending data and runs timers."""

import asyncio
import time
from collections.abc import Callable
from typing import Final

from aioquic.quic.packet import QuicErrorCode

from cloudless.agent.overlay import quic
from cloudless.agent.overlay.peer_state import Session
from cloudless.aio.datagrams import UdpSocket
from cloudless.core.overlay import relay

_SENDS_MAX: Final = 64


class SessionMux:
    """Sends the datagrams and runs the timers of all sessions. Event loop only. `on_events` handles a connection's
    events after its timer fires."""

    def __init__(self, socket: UdpSocket, on_events: Callable[[Session, float], object]) -> None:
        self.socket = socket
        self.sessions: dict[bytes, Session] = {}  # by each of its connection ids
        self._on_events = on_events

    def register(self, session: Session, *names: bytes) -> None:
        """Routes datagrams with these connection IDs to the session."""
        for name in names:
            session.ids.add(name)
            self.sessions[name] = session
            if session.channel is not None:
                session.channel.name(name)

    def retire(self, session: Session, name: bytes) -> None:
        """Stops routing datagrams with this connection ID to the session."""
        session.ids.discard(name)
        self.sessions.pop(name, None)
        if session.channel is not None:
            session.channel.name(name, retired=True)

    def end(self, session: Session, why: str, *, code: int = QuicErrorCode.NO_ERROR) -> None:
        """Tells the peer that the session is over."""
        session.connection.close(error_code=code, reason_phrase=why)
        self.transmit(session)

    def forget(self, session: Session) -> None:
        """Unregisters the session's connection ids, and cancels its timer. Idempotent."""
        for name in session.ids:
            self.sessions.pop(name, None)
        session.ids.clear()
        if session.timer is not None:
            session.timer.cancel()
            session.timer = None

    def transmit(self, session: Session) -> None:
        """Sends the connection's pending datagrams now."""
        connection = session.connection
        if session.channel is not None:
            session.channel.pull(time.monotonic())
        for _ in range(_SENDS_MAX):
            now = time.monotonic()
            datagrams = [datagram for datagram, _ in connection.datagrams_to_send(now)]
            if datagrams:
                session.sent_at = now
                if session.path.alias:
                    datagrams = [relay.wrap(datagram, session.path.alias) for datagram in datagrams]
                self.socket.send(datagrams, session.path.endpoint)
            if not datagrams or not quic.waiting(connection):
                break
        if session.channel is not None:
            session.channel.push()
        if session.asked_at is None and quic.unanswered(connection):
            session.asked_at = session.sent_at
        self.arm(session)

    def arm(self, session: Session) -> None:
        """Arms the connection's timer, unless it is already set for an earlier time."""
        at = session.connection.get_timer()
        if at is None or (session.timer is not None and session.timer_at <= at):
            return
        if session.timer is not None:
            session.timer.cancel()
        session.timer_at = at
        delay_s = max(0.0, at - time.monotonic())
        session.timer = asyncio.get_running_loop().call_later(delay_s, self._on_timer, session)

    def _on_timer(self, session: Session) -> None:
        """Runs the session's QUIC timer if it is due, handles its events, and transmits pending data."""
        session.timer = None
        now = time.monotonic()
        if (at := session.connection.get_timer()) is not None and at <= now:
            session.connection.handle_timer(now)
            self._on_events(session, now)
        if session.ids:
            self.transmit(session)
