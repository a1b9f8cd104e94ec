"""Runs the storage process's session: sends reports, receives the map, and fails over between coordinators."""

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from typing import Any, Final

import grpc.aio
import structlog

from cloudless.agent.storage.coordinators import Connection, CoordinatorClient
from cloudless.agent.storage.view import MapView
from cloudless.aio.backoff import Backoff
from cloudless.aio.clock import Clock
from cloudless.aio.tasks import TaskSet, cancel_all
from cloudless.aio.waiting import wait_for_event
from cloudless.api.v1 import storage_pb2 as pb
from cloudless.errors import CloudlessError, Unavailable
from cloudless.identity.channel import write_to
from cloudless.identity.credentials import Credentials

log = structlog.get_logger(__name__)

HEARTBEAT_S: Final = 5.0
SILENCE_S: Final = 20.0
_SILENCE_S_IF_AGENT_MOVED: Final = 7.0  # the agent's heartbeats notice a dead coordinator sooner
_LOOK_INTERVAL_S: Final = 0.5


class StorageSession:
    """Keeps a session with a coordinator. `addresses` starts with the agent's coordinator. `take` gets each response
    after the view is updated."""

    def __init__(
        self,
        client: CoordinatorClient,
        view: MapView,
        clock: Clock,
        *,
        addresses: Callable[[], Sequence[str]],
        credentials: Callable[[], Credentials],
        report: Callable[[], pb.ConnectStorageRequest],
        take: Callable[[pb.ConnectStorageResponse], None],
    ) -> None:
        self._client, self._view, self._clock = client, view, clock
        self._addresses, self._credentials, self._report, self._take = addresses, credentials, report, take
        self._heard_s = 0.0
        self._established = False
        self._closing = TaskSet()

    async def run(self) -> None:
        """Connects to one coordinator after another, whenever the session fails, until cancelled."""
        failed: list[str] = []  # the coordinators that failed in this round
        backoff, last_cause = Backoff(first_s=0.1, max_s=3.0), ""
        while True:
            address = next((candidate for candidate in self._addresses() if candidate not in failed), "")
            if not address:
                failed.clear()
                await asyncio.sleep(backoff.fail())
                continue
            connection = Connection(address, self._credentials(), self._clock)
            renewed = False
            try:
                await self._serve(connection)
                renewed = True
            except CloudlessError as error:
                if self._established:
                    failed, last_cause = [], ""
                    backoff.reset()
                failed.append(address)
                if str(error) != last_cause:
                    log.warning("storage.session_lost", coordinator=address, reason=error.reason, cause=str(error))
                last_cause = str(error)
            finally:
                self._client.connection = None
                self._closing.spawn(connection.close(gracefully=renewed))

    async def _serve(self, connection: Connection) -> None:
        """Runs one session until the node has new credentials. Raises CloudlessError if it fails."""
        loop = asyncio.get_running_loop()
        self._heard_s, self._established = loop.time(), False
        call = connection.method("StorageService/ConnectStorage")()
        reading = asyncio.create_task(self._read(connection, call))
        writing = asyncio.create_task(self._write(call))
        try:
            while connection.credentials is self._credentials():
                if (await asyncio.wait([reading], timeout=_LOOK_INTERVAL_S))[0]:
                    reading.result()
                if writing.done() and not writing.cancelled():
                    writing.result()
                patience_s = SILENCE_S if connection.address in self._addresses()[:1] else _SILENCE_S_IF_AGENT_MOVED
                if loop.time() - self._heard_s > patience_s:
                    raise Unavailable(f"no answer for {patience_s:.0f} s", reason="CoordinatorSilent")
        finally:
            call.cancel()
            await cancel_all((reading, writing))

    async def _read(self, connection: Connection, call: Any) -> None:
        """Applies each message of the session's stream, and raises when the stream ends."""
        try:
            while (message := await call.read()) is not grpc.aio.EOF:
                self._heard_s = asyncio.get_running_loop().time()
                if not self._established:
                    self._established, self._client.connection = True, connection
                    log.info("storage.session_established", coordinator=connection.address)
                self._view.take(message)
                self._take(message)
        except (grpc.aio.AioRpcError, grpc.aio.BaseError, asyncio.InvalidStateError) as error:
            raise connection.explain(error) from None
        except asyncio.CancelledError as error:
            if (task := asyncio.current_task()) is None or task.cancelling():
                raise
            raise connection.explain(error) from None
        raise Unavailable("the coordinator ended the session", reason="StreamClosed")

    async def _write(self, call: object) -> None:
        """Sends a report at each heartbeat and on demand. If a write fails, the reading task gets the cause."""
        due = self._view.report_due
        with contextlib.suppress(grpc.aio.AioRpcError, grpc.aio.BaseError, asyncio.InvalidStateError):
            while True:
                due.clear()
                await write_to(call, self._report())
                await wait_for_event(due, HEARTBEAT_S)
