"""Runs the stand-in. Only an agent starts it, with its settings on standard input and a connection as argument.

It reads the data directory and never writes to it, has no session with a coordinator, and rewrites no nftables table.
"""

import asyncio
import contextlib
import dataclasses
import os
import signal
import socket
import sys
from collections.abc import AsyncIterator
from typing import Final

from cloudless.host import extras

with extras.hidden("rich"):
    import structlog

    from cloudless.agent.device import network as device_network
    from cloudless.agent.device.system import System
    from cloudless.agent.identity import enrollment
    from cloudless.agent.node_network import NetworkCallbacks, NodeNetwork, ipv6_of_replicas
    from cloudless.agent.stand_in import protocol
    from cloudless.agent.stand_in.protocol import State
    from cloudless.agent.state.descriptors import Descriptors
    from cloudless.aio.tasks import TaskSet, cancel_all
    from cloudless.aio.waiting import accept
    from cloudless.config import AgentConfig
    from cloudless.identity import credentials as stored_credentials
    from cloudless.observe import log as logging_setup

log = structlog.get_logger(__name__)

PAUSED_S: Final = 300.0  # an agent that has run for this long is not expected to crash


class Program:
    def __init__(self, config: AgentConfig) -> None:
        self._config = config
        self._descriptors = Descriptors()
        self._state = State()
        self._closing = TaskSet()

    async def run(self, agent: socket.socket) -> None:
        """Alternates between waiting for an agent's end and serving. Raises TimeoutError when either lasts too long."""
        await (await self._network()).preload()  # while the agent still serves
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
            listener.setblocking(False)
            with protocol.address(self._config.data_dir) as address:
                with contextlib.suppress(FileNotFoundError):
                    os.unlink(address)
                listener.bind(address)
            listener.listen()
            agent.send(protocol.READY)
            while True:
                with agent:
                    await self._wait(agent)
                async with self._serving(), asyncio.timeout(self._config.stand_in_ms / 1000):
                    agent = await self._successor(listener)
                self._tell(agent)
                log.info("stand_in.paused")

    async def _wait(self, agent: socket.socket) -> None:
        """Follows the agent's state until the agent has ended."""
        async with asyncio.timeout(PAUSED_S) as limit:
            while True:
                verb, state = await protocol.receive(agent)
                if not verb:
                    return
                if state is not None:
                    self._descriptors.inherit(state.descriptors)
                    self._state = state
                elif verb == protocol.PAUSE:  # the agent is about to stop
                    limit.reschedule(asyncio.get_running_loop().time() + PAUSED_S)
                    self._tell(agent)

    async def _successor(self, listener: socket.socket) -> socket.socket:
        """Returns the connection of the first agent that is ready to take over."""
        while True:
            agent, _ = await accept(listener)
            self._tell(agent)
            if (await protocol.receive(agent))[0] == protocol.PAUSE:
                return agent
            agent.close()

    def _tell(self, agent: socket.socket) -> None:
        """Sends the stand-in's descriptors and overlay paths to the agent."""
        with contextlib.suppress(OSError):  # it has ended, which the next `receive` shows
            protocol.send_state(agent, State(self._descriptors.kept, paths=self._state.paths))

    @contextlib.asynccontextmanager
    async def _serving(self) -> AsyncIterator[None]:
        """Serves the node's network from the handed-over state during the block, then saves its paths."""
        network = await self._network()
        network.stand_in(self._state.residents)
        network.serve(self._state.paths)
        carrying = [asyncio.create_task(network.overlay.run())] if network.overlay is not None else []
        log.info("stand_in.serving", pid=os.getpid(), for_at_most_ms=self._config.stand_in_ms)
        try:
            yield
        finally:
            self._closing.spawn(network.close())  # answers the queries that it has already read
            await cancel_all(carrying)
            self._state = dataclasses.replace(self._state, paths=network.paths())

    async def _network(self) -> NodeNetwork:
        """Builds the node's network from the files, each time again, because the last agent may have changed them."""
        config = self._config
        credentials = stored_credentials.load(enrollment.identity_directory(config))
        own = device_network.addresses(System.here(), bridge=config.runtime.bridge)
        callbacks = NetworkCallbacks(
            credentials=lambda: credentials, addresses=lambda: own, coordinators=lambda: self._state.coordinators
        )
        ipv6 = await ipv6_of_replicas(config, credentials)
        network = NodeNetwork(config, credentials, callbacks, ipv6=ipv6, descriptors=self._descriptors)
        network.join()
        return network


def main() -> None:
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    config = protocol.decode(sys.stdin.buffer.read(), AgentConfig)
    logging_setup.configure(config.log, "stand-in")
    agent = socket.socket(fileno=int(sys.argv[1]))
    os.set_inheritable(agent.fileno(), False)
    agent.setblocking(False)
    with contextlib.suppress(TimeoutError):
        asyncio.run(Program(config).run(agent))
    log.info("stand_in.ended")


if __name__ == "__main__":
    main()
