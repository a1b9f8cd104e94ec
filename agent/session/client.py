"""Maintains the agent's session with a coordinator: one outgoing stream, reconnected indefinitely.

`Session.run` dials, sends Hello, and runs a `Link` until it breaks. It then tries another coordinator immediately. Each
agent uses its own order, so the agents of a failed coordinator spread over the others. After all were tried, it backs
off with jitter. A second link opens after a certificate renewal or an address change, or when the current coordinator
is suspect (silent, or without a leader). The first link closes only after the second receives Welcome. While no
coordinator responds, the supervisor continues from its journal.

The code depends only on `MessageStream`, the Clock and injected randomness, so the simulator runs it unchanged.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import KW_ONLY, dataclass
from typing import Final

import structlog

from cloudless.agent import metrics
from cloudless.agent.session.heartbeats import LEADERLESS
from cloudless.agent.session.stream import Link, LinkServices, Stream
from cloudless.aio.backoff import exponential_delay
from cloudless.api.v1 import session_pb2 as pb
from cloudless.api.v1.sleep_pb2 import WakeRequest
from cloudless.core.storage.generations import NODE_OLDER
from cloudless.errors import CloudlessError

log = structlog.get_logger(__name__)

type Connect = Callable[[str], Awaitable[Stream]]

CONNECT_TIMEOUT_S: Final = 10.0
# Used when there are several coordinators. Doubles with each round, to allow for slow networks.
CONNECT_TIMEOUT_S_FIRST: Final = 2.5
GOODBYE_TIMEOUT_S: Final = 2.0
RETRY_DELAY_S_MIN: Final = 0.25
RETRY_DELAY_S_MAX: Final = 10.0  # a restarted coordinator waits this long, plus the connect timeout
LEADERLESS_DELAY_S_MAX: Final = 60.0  # longer, as a session exists meanwhile and a leader may take long to appear
# A link that lasts this long resets the backoff.
_LASTED_S: Final = 30.0
# Lower with several coordinators, because they may fail in turn, and that should not increase the backoff.
_LASTED_S_OF_SEVERAL: Final = 5.0
# These reasons mean that another live agent with this identity has the session. They cause a long backoff, so that the
# two do not compete indefinitely. A user must decide which agent stays.
CONTESTED: Final = ("SessionReplaced", "IdentityInUse", NODE_OLDER)
HELD_BACK_DELAY_S: Final = 15.0  # short, because no other agent is connected, and a user may accept this one
CONTESTED_DELAY_S_MIN: Final = 60.0
CONTESTED_DELAY_S_MAX: Final = 30 * 60.0
_UNDISPUTED_S: Final = 2 * CONTESTED_DELAY_S_MAX


@dataclass(slots=True)
class _OpenLink:
    link: Link
    task: asyncio.Task[None]
    address: str
    opened_s: float


@dataclass(eq=False)
class Session:
    """Keeps the agent's one session open. `addresses` returns the known coordinator addresses; `jitter` returns numbers
    in [0, 1).

    `connect` opens a stream to one address with the current credentials, and raises a CloudlessError or OSError.
    `on_established` gets the address of each new link. `on_removed` is called when, with no link open, a coordinator
    answers that the node is not a member.
    """

    connect: Connect
    services: LinkServices
    _: KW_ONLY
    addresses: Callable[[], Sequence[str]]
    jitter: Callable[[], float]
    on_established: Callable[[str], None] = lambda address: None
    on_removed: Callable[[], None] = lambda: None

    def __post_init__(self) -> None:
        self._live: _OpenLink | None = None
        self._wake = asyncio.Event()  # the live link ended, or a rotation is wanted
        self._rotate = False
        self._round: list[str] = []  # addresses that are still to be tried before the next pause
        self._round_for = ("", "")  # the suspicion and the live address when the round was built
        self._last_address = ""  # the address of the link that broke last
        self._contested = 0  # consecutive times that another agent held or took the session
        self._preferred = ""  # a new address, which is tried next
        self._paused: asyncio.Future[None] | None = None
        self._disconnected = asyncio.Event()
        self._disconnected.set()

    @property
    def connected(self) -> bool:
        """Returns whether a coordinator has sent Welcome and the link is still open."""
        return self._live is not None and not self._live.task.done()

    @property
    def stream(self) -> Stream | None:
        return self._live.link.stream if self._live is not None and self.connected else None

    async def wait_disconnected(self) -> None:
        await self._disconnected.wait()

    def prefer(self, address: str) -> None:
        """Makes this address, at which a coordinator has just been found, the next to be tried. Ends a backoff."""
        self._preferred = address
        self._end_backoff()

    def _end_backoff(self) -> None:
        """Ends the pause between reconnection rounds, if one is in progress."""
        if self._paused is not None and not self._paused.done():
            self._paused.set_result(None)

    def rotate(self) -> None:
        """Requests a new link because the credentials or this device's address changed. Ends a backoff. The old link
        serves until the new link gets Welcome."""
        self._rotate = True
        self._wake.set()
        self._end_backoff()

    def device_changed(self) -> None:
        """Sends the current `services.device()` to the coordinator."""
        if self._live is not None:
            self._live.link.device_changed()

    def is_served(self) -> bool:
        """Returns whether the connected coordinator answers, and knows a leader."""
        return self.connected and self._live is not None and not self._live.link.suspicion

    def endpoints_changed(self) -> None:
        """Sends the current endpoints of `services.network` to the coordinator."""
        if self._live is not None:
            self._live.link.endpoints_changed()

    def call_back(self, node_id: str) -> None:
        """Asks node `node_id` to open an overlay session to this node. Dropped if no coordinator is connected."""
        self._note(pb.ConnectRequest(call_back=pb.CallBack(node_id=node_id)))

    def egress_denied(self, denial: pb.EgressDenial) -> None:
        """Reports an egress denial. Dropped if no coordinator is connected."""
        self._note(pb.ConnectRequest(egress_denial=denial))

    def wake(self, request: WakeRequest) -> None:
        """Asks for a wake-up. Dropped if no coordinator is connected."""
        self._note(pb.ConnectRequest(wake=request))

    def _note(self, message: pb.ConnectRequest) -> None:
        """Queues a message on the open link, or drops it if there is none."""
        if self._live is not None:
            self._live.link.note(message)

    async def run(self) -> None:
        """Keeps a link up until cancelled."""
        failures, failures_beside = 0, 0  # consecutive failures without a link, and with an open link
        try:
            while True:
                if self.connected and not self._rotate and not self._suspicion():
                    failures_beside = 0
                    await self._wake.wait()
                    self._wake.clear()
                    continue
                failures, failures_beside = await self._reconnect(failures, failures_beside)
        finally:
            if self._live is not None:
                await _end(self._live)
                self._live = None
            metrics.SESSION_CONNECTED.set(0)

    async def _reconnect(self, failures: int, failures_beside: int) -> tuple[int, int]:
        """Tries to open a new link. Returns the consecutive failures without a link, and with an open link.

        Separate from `run`, whose local variables live as long as the new link and would keep the old link's connection
        open. gRPC also copies each task's variables whenever a channel is closed.
        """
        failures = await self._after_end(failures)
        beside = self._live
        opened = await self._open_next(failures if beside is None else failures_beside)
        if opened is None and beside is not None:
            failures_beside += 1
            await self._pause(failures_beside, until=beside.task)
            return failures, failures_beside
        if opened is None:
            failures += 1
            await self._pause(failures)
            return failures, failures_beside
        self._rotate = False
        previous, self._live = self._live, opened
        metrics.SESSION_CONNECTED.set(1)
        self._preferred = ""
        self._disconnected.clear()
        self.on_established(opened.address)
        if previous is not None:
            await _end(previous)
        return failures, 0

    async def goodbye(self, reason: str) -> None:
        """Tells the coordinator, with a short timeout, that this agent is shutting down. The caller then cancels
        `run`."""
        live = self._live
        if live is None or live.task.done():
            return
        with contextlib.suppress(CloudlessError, TimeoutError):
            async with asyncio.timeout(GOODBYE_TIMEOUT_S):
                await live.link.goodbye(reason)

    async def _after_end(self, failures: int) -> int:
        """Clears an ended link, backs off if needed, and returns the new count of consecutive failures."""
        live = self._live
        if live is None or not live.task.done():
            return failures
        self._live = None
        self._disconnected.set()
        self._last_address = live.address
        metrics.SESSION_CONNECTED.set(0)
        error = _failure(live.task)
        lasted_s = asyncio.get_running_loop().time() - live.opened_s
        if lasted_s >= _UNDISPUTED_S:
            self._contested = 0
        if isinstance(error, CloudlessError) and error.reason in CONTESTED:
            await self._yield_to_other(live.address, error)
            return 0
        log.warning("session.lost", coordinator=live.address, cause=_cause(error), lasted_ms=int(lasted_s * 1000))
        if lasted_s >= (_LASTED_S if len(self.addresses()) == 1 else _LASTED_S_OF_SEVERAL):
            failures = 0
        if failures:
            await self._pause(failures)
        return failures + 1

    async def _yield_to_other(self, address: str, error: CloudlessError) -> None:
        """Logs that another agent has this identity, or that this one is held back, and waits before the next
        attempt."""
        if self.services.guard is not None:
            self.services.guard.judged(error.message)
        if error.reason == NODE_OLDER:
            log.error("session.held_back", coordinator=address, cause=error.message, remedy=error.remedy)
            await asyncio.sleep(HELD_BACK_DELAY_S * (0.5 + 0.5 * self.jitter()))
            return
        self._contested += 1
        delay_s = exponential_delay(self._contested - 1, first=CONTESTED_DELAY_S_MIN, limit=CONTESTED_DELAY_S_MAX)
        delay_s *= 0.5 + 0.5 * self.jitter()
        log.error(
            "session.contested",
            coordinator=address,
            reason=error.reason,
            cause=error.message,
            times=self._contested,
            retry_in_ms=int(delay_s * 1000),
            remedy="two agents use the same identity: stop one, and enroll it under its own name with --new-identity, "
            "or empty its data directory; restart the other to reconnect it immediately",
        )
        await asyncio.sleep(delay_s)

    async def _pause(self, failures: int, *, until: asyncio.Task[None] | None = None) -> None:
        """Backs off after each full round of addresses. Returns early if `until`, the current link's task, ends."""
        count = max(1, len(self.addresses()))
        rounds, place = divmod(failures, count)
        if place or self._preferred:
            return
        longest_s = LEADERLESS_DELAY_S_MAX if self._suspicion() == LEADERLESS else RETRY_DELAY_S_MAX
        delay_s = exponential_delay(rounds, first=RETRY_DELAY_S_MIN, limit=longest_s) * (0.5 + 0.5 * self.jitter())
        loop = asyncio.get_running_loop()
        self._paused = loop.create_future()
        if until is not None:
            await asyncio.wait([until, self._paused], timeout=delay_s, return_when=asyncio.FIRST_COMPLETED)
            return
        timer = loop.call_later(delay_s, self._end_backoff)
        try:
            await self._paused
        finally:
            timer.cancel()

    async def _open_next(self, failures: int) -> _OpenLink | None:
        """Opens and starts a link to the next address. Returns None if that fails."""
        addresses = tuple(dict.fromkeys(self.addresses()))
        if not addresses:
            log.error("session.no_address", cause="no coordinator is known", remedy="set coordinators")
            return None
        suspicion = self._suspicion()
        address = self._next_address(addresses, suspicion)
        timeout_s = CONNECT_TIMEOUT_S
        if len(addresses) > 1:
            timeout_s = exponential_delay(failures // len(addresses), first=CONNECT_TIMEOUT_S_FIRST, limit=timeout_s)
        try:
            async with asyncio.timeout(timeout_s):
                link = await self._handshake(address, only_with_leader=suspicion == LEADERLESS)
        except (CloudlessError, OSError, TimeoutError) as error:
            metrics.SESSION_CONNECTS.labels("failed").inc()
            reason = error.reason if isinstance(error, CloudlessError) else type(error).__name__
            log.warning(
                "session.connect_failed",
                coordinator=address,
                reason=reason,
                cause=str(error) or "timed out",
                attempt=failures + 1,
            )
            if reason == "NodeRemoved" and not self.connected:
                self.on_removed()
            # An open link already holds this identity, so this is no identity conflict.
            if isinstance(error, CloudlessError) and error.reason in CONTESTED and not self.connected:
                await self._yield_to_other(address, error)
            return None
        metrics.SESSION_CONNECTS.labels("ok").inc()
        log.info("session.established", coordinator=address, id=link.coordinator_id, rotation=self._live is not None)
        task = asyncio.get_running_loop().create_task(link.run())
        task.add_done_callback(lambda _: self._wake.set())
        return _OpenLink(link, task, address, asyncio.get_running_loop().time())

    def _suspicion(self) -> str:
        """Returns why the session should switch coordinators; empty if it should not, or no other is known."""
        live = self._live
        if live is None or live.task.done() or self._rotate:
            return ""
        return live.link.suspicion if any(address != live.address for address in self.addresses()) else ""

    def _next_address(self, addresses: Sequence[str], suspicion: str) -> str:
        """Returns the next address of this round. A new round shuffles all addresses and puts the last failed address
        at the end. The current coordinator comes first for a certificate rotation, and is omitted if it is suspect."""
        preferred, self._preferred = self._preferred, ""
        if preferred in addresses:
            return preferred
        live = self._live if self.connected else None
        wanted = (suspicion, live.address if live is not None else "")
        self._round = [address for address in self._round if address in addresses]
        if self._round_for != wanted or not self._round:
            shuffled = sorted(addresses, key=lambda _: self.jitter())
            if live is not None and suspicion:
                self._round = [address for address in shuffled if address != live.address]
            elif live is not None:
                self._round = sorted(shuffled, key=lambda address: address != live.address)
            else:
                self._round = sorted(shuffled, key=lambda address: address == self._last_address)
            self._round_for = wanted
        return self._round.pop(0)

    async def _handshake(self, address: str, *, only_with_leader: bool) -> Link:
        """Connects to the address and returns the link after its handshake; a failure closes the stream."""
        stream = await self.connect(address)
        try:
            link = Link(stream, self.services, on_suspicion=self._wake.set)
            await link.handshake(only_with_leader=only_with_leader)
            return link
        except BaseException:
            await stream.close()
            raise


async def _end(live: _OpenLink) -> None:
    """Cancels a link's task, waits for it, and closes the link."""
    live.task.cancel()
    await asyncio.wait([live.task])
    _failure(live.task)  # only to log an unexpected exception
    await live.link.close()


def _failure(task: asyncio.Task[None]) -> BaseException | None:
    """Returns the error that ended a link, or None if the coordinator closed the stream. Logs an unexpected one."""
    error: BaseException | None = None if task.cancelled() else task.exception()
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    if error is not None and not isinstance(error, CloudlessError | OSError | TimeoutError):
        log.error("session.broke", exc_info=error)
    return error


def _cause(error: BaseException | None) -> str:
    return "the coordinator closed the stream" if error is None else str(error) or type(error).__name__
