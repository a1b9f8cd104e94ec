"""Starts and stops one agent in the right order. `subsystems` builds its parts."""

import asyncio
import contextlib
import json
import random
from collections.abc import Awaitable, Coroutine
from typing import Final

import structlog

from cloudless.agent import parts, paths
from cloudless.agent.device import System, capacity
from cloudless.agent.identity import enrollment, renewal
from cloudless.agent.node_network import ipv6_of_replicas
from cloudless.agent.rootless import host as host_network
from cloudless.agent.stand_in.link import StandIn
from cloudless.agent.stand_in.protocol import State
from cloudless.agent.state.descriptors import Descriptors
from cloudless.agent.subsystems.node import Node
from cloudless.aio.clock import SystemClock
from cloudless.aio.tasks import cancel_all
from cloudless.build import version
from cloudless.config import AgentConfig
from cloudless.host import malloc_tuning
from cloudless.host.files import write_private
from cloudless.observe import metrics as metrics_server

log = structlog.get_logger(__name__)

LISTEN_FILE: Final = "listen.json"


class Agent:
    """Runs the parts of an agent. If it is `halting`, it stops all replicas, starts none, and then exits."""

    def __init__(self, config: AgentConfig, *, halting: bool = False) -> None:
        self._config = config
        self._halting = halting
        self._stopping = asyncio.Event()
        self._descriptors = Descriptors()
        self._stand_in = StandIn(config, self._descriptors)
        self._node: Node | None = None  # None until the device has enrolled
        self._restarting = False

    def reload(self) -> None:
        """Reloads the owner's terms."""
        if self._node is not None:
            self._node.owner.reload()

    def stop(self) -> None:
        """Ends `run` gracefully."""
        self._stopping.set()

    def stop_for_restart(self) -> None:
        """Ends `run` like `stop`, and leaves a stand-in that serves the replicas until the next agent does."""
        self._restarting = self._config.stand_in_ms > 0
        self.stop()

    async def run(self) -> None:
        """Runs until `stop`. Raises a CloudlessError when it cannot start."""
        capacity.require_meminfo(System.here())
        async with contextlib.AsyncExitStack() as stack:
            # Before enrollment, so that a start that fails on a port in use does not consume the join token.
            serving = await metrics_server.serve(
                self._config.metrics,
                health=lambda: not self._stopping.is_set(),
                prepare=self._refresh_metrics,
                open_listener=host_network.listener if host_network.is_rootless() else None,
            )
            if serving is not None:
                stack.push_async_callback(serving.close)
            stack.callback(self._descriptors.close)
            stack.callback(self._stand_in.close)
            node = self._node = await self._enrolled()
            stack.enter_context(parts.fetching_with(lambda request: node.calls.connection().read_release(request)))
            await node.owner.start()
            node.network.open()
            stack.push_async_callback(node.router.close)
            stack.callback(node.runtimes.accounts.close)
            stack.push_async_callback(node.network.close)
            await self._until_stopped(node.runtimes.open())
            await self._prepare(node)
            self._announce(node, metrics=serving.address if serving else "")
            await self._serve(node)

    async def _enrolled(self) -> Node:
        """Enrols the device or loads its credentials, and builds the Node."""
        config, clock = self._config, SystemClock()
        credentials, enrolled_with = await self._until_stopped(
            enrollment.obtain(config, clock, jitter=random.SystemRandom().random)
        )
        structlog.contextvars.bind_contextvars(node=credentials.spiffe_id.name)
        await self._stand_in.find()
        return Node(
            config=config,
            clock=clock,
            enrolled=credentials,
            enrolled_with=enrolled_with,
            descriptors=self._descriptors,
            ipv6=await ipv6_of_replicas(config, credentials),
            has_stand_in=self._stand_in.present,
            halting=self._halting,
        )

    async def _refresh_metrics(self) -> None:
        """Refreshes the metrics of the object store and the ingress, if the node has been built."""
        if self._node is not None:
            await self._node.storage.refresh_metrics()
            await self._node.ingress.refresh_metrics()

    async def _until_stopped[T](self, work: Coroutine[object, object, T]) -> T:
        """Returns the result of `work`. Raises CancelledError if the agent is stopped first."""
        working = asyncio.ensure_future(work)
        stopping = asyncio.ensure_future(self._stopping.wait())
        try:
            await asyncio.wait([working, stopping], return_when=asyncio.FIRST_COMPLETED)
            if not working.done():
                raise asyncio.CancelledError
            return working.result()
        finally:
            await cancel_all([working, stopping])

    async def _prepare(self, node: Node) -> None:
        """Describes the device and applies the owner's terms, before any replica starts and the first Hello is sent."""
        subsystems = node.subsystems
        node.supervisor.load()
        await node.owner.poll()  # the wait for a runtime may have been long
        node.network.join()
        subsystems.probe()
        await node.device.detect()
        node.owner_rules.apply()
        node.owner_rules.fit(node.device.known.capacity)
        subsystems.cpu_priority.if_possible()
        if (limits := subsystems.limits.if_possible()) is not None:
            await limits.limits.apply()
        if (releases := subsystems.releases.if_possible()) is not None:
            await releases.upgrades.refresh()
        node.network.membership.on_endpoints_changed(node.session.endpoints_changed)
        paths.empty_spool(self._config.data_dir / paths.SPOOL_DIRECTORY)

    def _announce(self, node: Node, *, metrics: str) -> None:
        """Writes the metrics address to the listen file, and logs the agent's start."""
        listen_file = self._config.data_dir / LISTEN_FILE
        try:
            write_private(listen_file, json.dumps({"metrics": metrics}).encode())
        except OSError as error:  # the agent must start on a full disk in order to free space
            log.warning("agent.address_not_noted", file=str(listen_file), cause=str(error))
        runtimes = [runtime.name for runtime in node.device.known.runtimes if runtime.available]
        log.info("agent.started", version=version(), runtimes=runtimes, metrics=metrics)

    async def _serve(self, node: Node) -> None:
        """Runs all jobs until the agent is stopped or a core job ends, then shuts them down in order."""
        network = node.network
        if self._stand_in.present:
            await network.preload()
        network.serve((await self._stand_in.take_over()).paths)
        node.access.open(fabric=node.fabric)

        def handed_over() -> State:
            """Returns the state that the stand-in takes over."""
            residents = network.services.isolation.residents if network.services is not None else {}
            return State(dict(self._descriptors.kept), residents, network.paths(), tuple(node.coordinators()))

        carrying = [asyncio.ensure_future(network.membership.run())]  # these stop last
        if network.overlay is not None:
            carrying.append(asyncio.ensure_future(_for_ever(network.overlay.run())))
        following = asyncio.ensure_future(_for_ever(self._stand_in.follow(handed_over)))
        subsystems = [_for_ever(subsystem.run()) for subsystem in node.subsystems.all]
        tasks = [asyncio.ensure_future(job) for job in (*subsystems, *self._core_jobs(node))]
        stopping = asyncio.ensure_future(self._stopping.wait())
        try:
            done, _ = await asyncio.wait([*carrying, following, *tasks, stopping], return_when=asyncio.FIRST_COMPLETED)
            for task in done - {stopping}:
                task.result()
        finally:
            log.info("agent.stopping")
            await cancel_all([following])
            if self._restarting and (node.supervisor.running() or node.ingress.running or node.access.running):
                await self._stand_in.prepare()
            await node.session.goodbye("the agent is shutting down")
            await node.channels.close()
            await cancel_all([*tasks, stopping])
            await node.tunnel.close()
            await cancel_all(carrying)
            self._stand_in.close(handed_over())
            log.info("agent.stopped")

    def _core_jobs(self, node: Node) -> list[Coroutine[object, object, None]]:
        """Lists the jobs without which the agent must not go on. It exits when one of them ends."""
        connected = node.calls.is_connected
        jobs = [
            node.supervisor.run(),
            node.session.run(),
            node.renewer.run(),
            node.trust.run(
                node.renewer,
                addresses=node.coordinators,
                connected=connected,
                until_disconnected=node.session.wait_disconnected,
                jitter=node.jitter,
            ),
            renewal.renew_early(node.renewer, node.clock, connected=connected, jitter=node.jitter),
            node.device.follow_owner(node.owner_rules, on_terms=node.keeper.wake),
            node.owner_rules.run(),
            malloc_tuning.trim_when_quiet(),
        ]
        if self._halting:
            from cloudless.agent.supervisor.halting import until_stopped

            jobs.append(until_stopped(node.router, ready=node.supervisor.ready, connected=connected))
        if host_network.is_rootless():
            from cloudless.agent.rootless import mode

            jobs.append(mode.watch(self._config))
        return jobs


async def _for_ever(work: Awaitable[None]) -> None:
    """Runs `work`, then blocks, so that its return does not stop the agent."""
    await work
    await asyncio.Event().wait()
