"""Builds and runs the feeder of a warm replica."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from dataclasses import KW_ONLY, dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final

import structlog

from cloudless.agent.core.pressure import Resource
from cloudless.agent.runtime import batch_shell
from cloudless.agent.runtime_api import ExecRequest, Runtime, Sandbox, StepDirectory
from cloudless.agent.steps.artifacts import Artifacts, blocking
from cloudless.agent.steps.batches import output
from cloudless.agent.steps.batches.directory import Directory, has_lost_items
from cloudless.agent.steps.batches.environment import Environment
from cloudless.agent.steps.batches.feeder import Feeder
from cloudless.agent.steps.batches.item_watch import Gauges, ItemWatch
from cloudless.agent.steps.batches.runner import ShellRunner
from cloudless.agent.steps.batches.script import name_of
from cloudless.agent.steps.batches.transfers import Sharing, Transfers
from cloudless.agent.steps.batches.usage import Meter
from cloudless.agent.steps.batches.views.archived import source_for
from cloudless.agent.steps.batches.views.mounted import Container
from cloudless.aio.tasks import cancel_all
from cloudless.api.v1.session_pb2 import ItemOutputOpen
from cloudless.batch.core import batch_names, batches
from cloudless.core.model import Assignment, ReplicaStatus
from cloudless.core.replacing import replace
from cloudless.core.rules import security
from cloudless.core.spec import ResourceAmounts
from cloudless.errors import CloudlessError, NotFound
from cloudless.observe.replica_text import ReplicaMask

log = structlog.get_logger(__name__)

DRAIN_S: Final = 20.0  # how long the removal of a replica waits for its last results
_RESTART_S: Final = 5.0
_VIEWS: Final = "batch.views"  # beside the batch's directory, so that it goes with the replica, which cannot reach it


@dataclass(eq=False)
class Feeders:
    """Holds the feeders of a node's warm replicas. Event loop only. `call` takes a service, a method and a request.
    `lent` is what the node lends now."""

    runtime: Runtime
    _: KW_ONLY
    call: Callable[[str, str, Any], Awaitable[Any]]
    lent: Callable[[], ResourceAmounts]
    is_active: Callable[[str], bool]
    on_done: Callable[[str], None]  # gets the namespace of each item that succeeds
    read_object: Callable[[Assignment, batches.Item, Path, Sequence[str]], Awaitable[None]]
    gauges: Gauges
    sharing: Sharing
    evict: Callable[[str, str], object]  # gets a replica and the cause

    def __post_init__(self) -> None:
        self._feeders: dict[str, Feeder] = {}
        self._watches: dict[str, ItemWatch] = {}
        self._directories: dict[str, Path] = {}
        self._drained: set[str] = set()

    async def evicting(self, replica_id: str, resource: Resource) -> None:
        """Fails the item that has caused the replica's coming eviction, if one has."""
        if (watch := self._watches.get(replica_id)) is not None:
            await watch.evicting(resource)

    def output(self, assignment: Assignment, asked: ItemOutputOpen) -> AsyncGenerator[bytes]:
        """Returns a stream of the masked output of an item that has not ended. Raises NotFound (ItemNotRunning)."""
        feeder = self._feeders.get(assignment.replica_id)
        if feeder is None or (task := feeder.task_of(run=asked.run, token=asked.token)) is None:
            raise NotFound("the item does not run on this node", reason="ItemNotRunning")

        def goes_on() -> bool:
            """Returns whether to keep following the output: that was requested, and the item is still held."""
            is_fed = self._feeders.get(assignment.replica_id) is feeder
            return asked.follow and is_fed and feeder.task_of(run=asked.run, token=asked.token) is task

        path, mask = self._directories[assignment.replica_id], ReplicaMask(assignment.replica_id, assignment)
        return output.chunks(path, name_of(task), mask, tail_lines=asked.tail_lines, goes_on=goes_on)

    def has_items(self, replica_id: str) -> bool:
        return replica_id in self._feeders and self._feeders[replica_id].has_items

    def changed(self, replica_id: str) -> None:
        """Notifies the replica's feeder, if it has one, of a change."""
        if (feeder := self._feeders.get(replica_id)) is not None:
            feeder.changed()

    async def drain(self, replica_id: str) -> None:
        """Waits up to DRAIN_S for a replica's last results. Call it once its container has ended, then cancel
        `feed`."""
        if (feeder := self._feeders.get(replica_id)) is not None:
            self._drained.add(replica_id)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(DRAIN_S):
                    await feeder.drain()

    async def feed(self, assignment: Assignment, status: ReplicaStatus) -> None:
        """Feeds a replica until cancelled. Logs any error and starts again, as a crash would recur at each start."""
        while True:
            try:
                await self._feed(assignment, runtime=status.runtime)
            except (CloudlessError, OSError) as error:
                log.warning("batch.not_fed", replica=assignment.replica_id, cause=str(error))
            except Exception:
                log.exception("batch.feeder_failed", replica=assignment.replica_id)
            await asyncio.sleep(_RESTART_S)

    async def _feed(self, assignment: Assignment, *, runtime: str) -> None:
        """Builds and runs the replica's feeder, transfers and watch; keeps its environment if drained."""
        replica_id, spec, is_process = assignment.replica_id, assignment.spec, runtime == "process"
        assert spec.batch is not None
        each, platform = spec.batch.each, batch_shell.python_platform()
        sandbox = Sandbox(replica_id, assignment.namespace, assignment.workload, assignment.generation, spec)
        shared = await self.runtime.step_directory(sandbox)
        if await blocking(has_lost_items, shared.path):
            self.evict(replica_id, "its node was upgraded")
            return
        if not is_process and spec.containers[0].image != batch_names.IMAGE:
            platform = batches.image_platform(platform)
        kept = self.sharing.cache, assignment.namespace
        environment = Environment(each, platform=platform, own_python=is_process, seen_at=shared.seen_at, kept=kept)
        use = partial(self.call, "Artifact", "UseReplicaArtifact")
        transfers = Transfers(replica_id, use, namespace=assignment.namespace, sharing=self.sharing)
        runner = ShellRunner(
            directory := Directory(shared.path),
            each,
            source_for(each, transfers, shared.path.with_name(_VIEWS) / "store"),
            store=transfers,
            checkpoints=Artifacts(replica_id, use),
            environment=environment,
            read_object=partial(self.read_object, assignment),
            container=self._container(sandbox, shared) if runtime == "containerd" else None,
            mask=lambda text: _masked(assignment, text),
        )

        def slots() -> int:
            """Returns the batch's number of slots, on its share of the node among the batches that run at once."""
            lent, others = self.lent(), sum(other.is_busy for key, other in self._feeders.items() if key != replica_id)
            share = 1 + others
            return batches.slots_of(each, cpu_millis=lent.cpu_millis // share, memory_bytes=lent.memory_bytes // share)

        meter = Meter(self.runtime, sandbox, shared.path, place_of=runner.place_of, is_tmp=is_process)
        feeder = self._feeders[replica_id] = Feeder(
            replica_id,
            each,
            runner,
            exchange=partial(self.call, "Batch", "ExchangeItems"),
            slots=slots,
            on_start=meter.note_start,
            on_done=partial(self.on_done, assignment.namespace),
            is_active=partial(self.is_active, replica_id),
            shortage=lambda: watch.shortage,
        )
        evict = partial(self.evict, replica_id)
        watch: ItemWatch = ItemWatch(feeder, meter, self.gauges, evict=evict, reclaim=self.sharing.cache.trim)
        self._watches[replica_id], self._directories[replica_id] = watch, shared.path
        tasks = []
        try:
            await watch.check()  # before the first item is taken
            tasks = [asyncio.create_task(part.run()) for part in (transfers, feeder, watch)]
            await asyncio.gather(*tasks)
        finally:
            del self._feeders[replica_id], self._watches[replica_id], self._directories[replica_id]
            await cancel_all(tasks)
            async with contextlib.AsyncExitStack() as stack:
                stack.callback(transfers.close)
                stack.push_async_callback(runner.close)
                if replica_id in self._drained:
                    self._drained.remove(replica_id)
                    await blocking(environment.keep, directory.root)

    def _container(self, sandbox: Sandbox, shared: StepDirectory) -> Container:
        replica_id, name = sandbox.replica_id, sandbox.spec.containers[0].name

        async def first_process() -> int:
            try:
                return (await self.runtime.files(replica_id, name)).pid
            except CloudlessError as error:
                raise OSError(error.message) from None

        async def run(command: Sequence[str], group: int | None) -> None:
            try:
                request = ExecRequest(replica_id, name, command)
                if group is not None:
                    user = (await self.runtime.files(replica_id, name)).uid
                    context = security.merged(
                        sandbox.spec.security_context, sandbox.spec.containers[0].security_context
                    )
                    request = replace(request, security=replace(context, run_as_user=user, run_as_group=group))
                session = await self.runtime.exec(request)
                try:
                    await session.wait()
                finally:
                    await session.close()
            except CloudlessError as error:
                raise OSError(error.message) from None

        return Container(first_process, run, shared.path, shared.seen_at)


def _masked(assignment: Assignment, text: str) -> str:
    """Returns the end of a text with the replica's secrets masked."""
    return ReplicaMask(assignment.replica_id, assignment).ending(text)
