"""Adds to an ingress node's report the ports on which its failing replicas do listen, as their nodes see them."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from cloudless.api.v1 import session_pb2
from cloudless.api.v1.ingress_backends_pb2 import ListenersOpen
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.ingress.state import ReportIngress
from cloudless.coordinator.sessions.channels import Channel
from cloudless.core.replacing import replace
from cloudless.errors import CloudlessError
from cloudless.resources.ingress.backend_checks import START_S, IngressBackendFailure, ReplicaListeners

OpenChannel = Callable[[str, session_pb2.OpenChannel], Awaitable[Channel]]

_TIMEOUT_S: Final = 2.0
_ASKED_MAX: Final = 16  # for one report
_PORTS_MAX: Final = 8


class Listeners:
    """Looks up listening ports for one node's reports. A replica's node is asked once for each change of its
    failure."""

    def __init__(self, open_channel: OpenChannel | None) -> None:
        self._open_channel = open_channel
        self._known: dict[str, tuple[IngressBackendFailure, ReplicaListeners | None]] = {}  # by backend

    async def added(self, state: State, command: ReportIngress) -> ReportIngress:
        """Returns the command with each failing replica's listening ports added."""
        if (checks := command.report.backends) is None:
            return command
        self._known = {
            failure.backend: self._known[failure.backend]
            for failure in checks.failures
            if failure.backend in self._known
        }
        stale = [failure for failure in checks.failures if self._known.get(failure.backend, (None,))[0] != failure]
        await asyncio.gather(*(self._refresh(state, failure) for failure in stale[:_ASKED_MAX]))
        failures = tuple(_stored(failure, self._last(failure)) for failure in checks.failures)
        return replace(command, report=replace(command.report, backends=replace(checks, failures=failures)))

    def _last(self, failure: IngressBackendFailure) -> ReplicaListeners | None:
        """Returns the cached ports for a failure, or None if there are none for its endpoint."""
        asked, listeners = self._known.get(failure.backend, (failure, None))
        return listeners if asked.endpoint == failure.endpoint else None

    async def _refresh(self, state: State, failure: IngressBackendFailure) -> None:
        """Asks the replica's node for its listening ports, and caches them with the failure."""
        found, replica = self._last(failure), state.replicas.get(failure.replica_id)
        if self._open_channel and replica is not None and failure.backend.startswith(f"{replica.namespace}/"):
            request = session_pb2.OpenChannel(listeners=ListenersOpen(replica_id=replica.id))
            try:
                async with asyncio.timeout(_TIMEOUT_S), await self._open_channel(replica.node_id, request) as channel:
                    while (frame := await channel.receive()) is not None:
                        if frame.HasField("listeners"):
                            told = frame.listeners
                            found = ReplicaListeners(
                                *(tuple(ports[:_PORTS_MAX]) for ports in (told.ports, told.loopback_ports))
                            )
            except CloudlessError, TimeoutError:  # the failure is reported without them
                pass
        self._known[failure.backend] = failure, found


def _stored(failure: IngressBackendFailure, listeners: ReplicaListeners | None) -> IngressBackendFailure:
    """Returns the failure with its listeners, and with its times capped at the longest grace period, so that a lasting
    failure writes nothing to the log."""
    return replace(
        failure,
        endpoint_failing_s=min(failure.endpoint_failing_s, START_S),
        backend_failing_s=min(failure.backend_failing_s, START_S),
        listeners=listeners,
    )
