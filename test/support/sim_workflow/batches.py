"""A batch on devices that sleep, crash and restart their agents, under the faults of the coordinators.

The feeders, the exchanges and the controller are the real code. The scheduler and the containers are models.
"""

from __future__ import annotations

import asyncio
import json
import random
import weakref
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final

from cloudless.agent.steps.batches.feeder import Collected, Feeder, Task
from cloudless.api.v1 import batch_pb2 as pb
from cloudless.api.v1 import convert
from cloudless.batch import definition
from cloudless.batch.core.artifacts import Span
from cloudless.batch.core.batch_files import NO_TRUE_VIEW
from cloudless.batch.model import MapOptions
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.workflows.batches.api import Exchanges
from cloudless.coordinator.workflows.core.records import LiveRun
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.coordinator.workflows.runs.starts import StartRequest
from cloudless.core import model as m
from cloudless.core.spec import BatchCommand, ResourceAmounts
from cloudless.core.spec_schema import SPEC_SCHEMA
from cloudless.errors import InvalidArgument, Unavailable
from cloudless.resources.workflow.model import WorkflowSpec
from cloudless.testing.sim_storage.world import Host
from cloudless.testing.sim_workflow.fabric import NAMESPACE, Fabric
from cloudless.testing.sim_workflow.faults import Faults

WORKFLOW: Final = "map-a"
_PAGE: Final = 400
_CALL_S: Final = 8.0
_STUCK_S: Final = 150.0
HUNG_S: Final = 100.0
FLAKY_S: Final = 20.0
_EXCHANGES: Final[weakref.WeakKeyDictionary[RunEngine, Exchanges]] = weakref.WeakKeyDictionary()


@dataclass(frozen=True, slots=True)
class BatchProfile:
    items: int = 260
    item_s: float = 0.3
    slowness: tuple[float, ...] = (1.0, 1.0, 3.0)  # of each device
    device_faults: tuple[str, ...] = ("sleep", "pause", "restart_agent", "power_cut")
    broken: int | None = None  # the device on which every item fails
    without_view: tuple[int, ...] = ()  # the devices that cannot show odd items their files
    at_most_once: bool = False
    hung: tuple[str, ...] = ()  # the items that take `HUNG_S` on every device
    flaky: str = ""  # the item whose first attempt fails, after `FLAKY_S`
    slots: int = 2  # of each device


def draw(rng: random.Random) -> BatchProfile:
    once = rng.random() < 0.3
    broken = None if once else rng.choice((None, None, 0))
    return BatchProfile(1000, rng.choice((0.01, 0.1, 0.4)), broken=broken, at_most_once=once)


@dataclass(slots=True)
class _Entry:
    """An item's directory, which outlives the agent."""

    task: Task
    left_s: float | None = None  # None: it has not started
    has_ended: bool = False
    status: int | None = None


class Device(Host):
    """Its process is the agent."""

    def __init__(self, batch: Batch, number: int) -> None:
        super().__init__(batch.fabric.world, f"n{number}")
        self.batch, self.number = batch, number
        self.entries: dict[Task, _Entry] = {}
        self.on_end: Callable[[Task], None] | None = None
        self._feeder: Feeder | None = None
        self.replica_id, self.each = "", BatchCommand()
        self.is_still = self.is_paused = False

    async def run(self) -> None:
        self._feeder = Feeder(
            self.replica_id,
            self.each,
            self.batch.runner(self),
            exchange=self._exchange,
            slots=lambda: self.batch.profile.slots,
            is_active=lambda: not self.is_paused,
        )
        await self._feeder.run()

    def end(self, *, power_cut: bool = False) -> None:
        self.on_end = self._feeder = None
        super().end(power_cut=power_cut)
        for entry in self.entries.values() if power_cut else ():
            entry.has_ended |= entry.left_s is not None

    def changed(self) -> None:
        if self.process is not None and self._feeder is not None:
            self.world.loop.enter(self.process, self._feeder.changed)

    async def _exchange(self, request: pb.ExchangeItemsRequest) -> pb.ExchangeItemsResponse:
        host = self.rng.choice(self.batch.fabric.coordinators)
        await asyncio.sleep(self.rng.uniform(0.001, 0.01))
        if host.process is None or not host.serving:
            raise Unavailable(f"{host.name} is down")
        sent = pb.ExchangeItemsRequest.FromString(request.SerializeToString())

        async def handle(engine: RunEngine = host.engine) -> pb.ExchangeItemsResponse:
            await self.world.stall()
            if engine not in _EXCHANGES:
                _EXCHANGES[engine] = Exchanges(engine)
            return await _EXCHANGES[engine].exchange(self.name, sent)

        try:
            response = await self.world.loop.ask(
                host.process, handle, timeout_s=_CALL_S, cancel=self.rng.random() < 0.5
            )
        except (TimeoutError, ConnectionError):
            raise Unavailable(f"{host.name} does not answer") from None
        if self.world.stalling and self.rng.random() < self.batch.fabric.profile.stalls:
            raise Unavailable("the response is lost")
        self.world.counts["speculative copies"] += sum(each.speculative for each in response.items)
        self.world.counts["attempts adopted after sleep"] += len(response.adopted)
        return response

    def compute(self, seconds: float) -> None:
        """The container runs without the agent."""
        for entry in () if self.is_still or self.is_paused else list(self.entries.values()):
            if entry.left_s is not None and not entry.has_ended:
                entry.left_s -= seconds
                if entry.left_s <= 0:
                    profile, task = self.batch.profile, entry.task
                    is_flaky = task.item.text == profile.flaky and task.attempt == 1
                    self.finish(entry, 1 if self.number == profile.broken or is_flaky else 0)

    def finish(self, entry: _Entry, status: int) -> None:
        entry.has_ended, entry.status = True, status
        if self.process is not None and (on_end := self.on_end) is not None:
            self.world.loop.enter(self.process, lambda: on_end(entry.task))


class Runner:
    """Implements `feeder.Runner`."""

    problem = ""
    takes_copies = True

    def __init__(self, device: Device) -> None:
        self._device, self._entries, self.rng = device, device.entries, device.rng

    async def open(self) -> Sequence[tuple[Task, bool]]:
        return [(task, entry.left_s is not None) for task, entry in self._entries.items()]

    def listen(self, on_end: Callable[[Task], None]) -> None:
        self._device.on_end = on_end
        for entry in [each for each in self._entries.values() if each.has_ended]:
            on_end(entry.task)

    async def stage(self, tasks: Sequence[Task]) -> None:
        await asyncio.sleep(self.rng.uniform(0, 0.01))
        self._entries.update({task: _Entry(task) for task in tasks})

    def start(self, task: Task, slot: int) -> None:
        profile = self._device.batch.profile
        self._entries[task].left_s = profile.item_s * profile.slowness[self._device.number] * self.rng.uniform(0.8, 1.2)
        if task.item.text in profile.hung:
            self._entries[task].left_s = HUNG_S
        elif task.item.text == profile.flaky and task.attempt == 1:
            self._entries[task].left_s = profile.item_s if task.speculative else FLAKY_S
        if not task.speculative:
            self._device.batch.started_s[task.item.text, task.attempt] = self._device.world.loop.time()
        self._device.batch.starts[task.item.text].append(self._device.name)

    def stop(self, task: Task) -> None:
        if not (entry := self._entries[task]).has_ended:
            self._device.finish(entry, 137)

    async def collect(self, tasks: Sequence[Task]) -> list[Collected]:
        await asyncio.sleep(self.rng.uniform(0, 0.02))
        return list(map(self._collected, tasks))

    def _collected(self, task: Task) -> Collected:
        lacks = self._device.number in self._device.batch.profile.without_view and int(task.item.text) % 2
        problem = InvalidArgument("it needs a file", reason=NO_TRUE_VIEW) if lacks else None
        return Collected(self._entries[task].status, _result(task.item.text, self._device.name), problem=problem)

    async def save_checkpoint(self, task: Task) -> str:
        return ""

    async def discard(self, tasks: Sequence[Task]) -> None:
        for task in tasks:
            del self._entries[task]


def _result(text: str, node: str) -> str:
    return str(Span(f"run-a/{node}", int(text), 1, "0" * 32))


class Batch:
    def __init__(self, fabric: Fabric, profile: BatchProfile) -> None:
        self.fabric, self.profile = fabric, profile
        self.starts: dict[str, list[str]] = defaultdict(list)  # by item: the nodes
        self.started_s: dict[tuple[str, int], float] = {}  # by item and attempt, without copies
        self.done_by: Counter[str] = Counter()
        self.took_s = 0.0
        self._rng = random.Random(fabric.world.rng.getrandbits(64))
        self.devices = [Device(self, number) for number in range(len(profile.slowness))]
        self._pages: dict[int, list[str]] = {}

    def runner(self, device: Device) -> Runner:
        return Runner(device)

    def item(self, text: str) -> Any:
        return text

    def has_troubles(self) -> bool:
        return bool(self.fabric.profile.faults or self.profile.device_faults)

    def troubles(self, until_s: float) -> list[Awaitable[None]]:
        return [self._trouble(each, until_s) for each in self.devices]

    async def run(self) -> None:
        fabric, world, faults = self.fabric, self.fabric.world, Faults(self.fabric)
        await self.submit()
        await self.place()
        started_s = world.loop.time()
        async with asyncio.TaskGroup() as group:
            computing = group.create_task(self._compute())
            until_s, world.stalling = started_s + fabric.profile.fault_phase_s, True
            troubles = asyncio.gather(faults.run(until_s), *self.troubles(until_s))
            if self.has_troubles():
                await troubles
            world.stalling = False
            faults.heal()
            await self.drain()
            self.took_s = world.loop.time() - started_s
            computing.cancel()
        self.check()
        for _ in range(int(_STUCK_S)):
            if all(each.deleting for each in fabric.ledger.state.workloads.values()):
                return
            await asyncio.sleep(1)
        raise AssertionError("the warm containers stay after the batch")

    async def submit(self) -> None:
        """Returns once the workload of the warm containers exists, which has no replicas yet."""
        fabric, write = self.fabric, self.fabric.world.write
        options = MapOptions(at_most_once=self.profile.at_most_once)
        request = definition.request_of(NAMESPACE, WORKFLOW, definition.command_of(["work"], options), options)
        await fabric.deploy(WORKFLOW, convert.from_proto(request.spec, WorkflowSpec))
        await write(c.CreateToken(m.JoinToken("join", "*", max_uses=len(self.devices), expires_at_ms=2**60)))
        for device in self.devices:
            await write(c.EnrollNode("join", device.name, device.name))
            runtimes = (m.RuntimeInfo("process", "1", True),)
            info = m.DeviceInfo(capacity=ResourceAmounts(2000, 2**30), runtimes=runtimes, spec_schema=SPEC_SCHEMA)
            await write(c.ReportNode(device.name, m.NodeState.READY, "connected", info))
        for first in range(0, self.profile.items, _PAGE):
            await self.start_page([str(each) for each in range(first, min(first + _PAGE, self.profile.items))])
        await self._workload()

    async def start_page(self, texts: list[str]) -> None:
        items = json.dumps({"items": list(map(self.item, texts))}, separators=(",", ":"))
        start = StartRequest(NAMESPACE, WORKFLOW, items, key=str(len(self._pages)))
        self._pages[(await self.fabric.call(lambda engine: engine.start(start)))[0]] = texts

    async def _workload(self) -> m.WorkloadRecord:
        while True:
            if found := [each for each in self.fabric.ledger.state.workloads.values() if not each.deleting]:
                return found[0]
            await asyncio.sleep(0.1)

    async def place(self) -> None:
        """Gives each device a replica of the workload, unless it has one."""
        workload, write = await self._workload(), self.fabric.world.write
        if self.devices[0].replica_id.startswith(f"{workload.metadata.name}-"):
            return
        name, worker = workload.metadata.name, workload.spec.batch
        assert worker is not None
        planned = tuple(
            c.PlannedReplica(f"{name}-{each.name}", 1, m.PlacementDecision(each.name)) for each in self.devices
        )
        await write(c.ApplyPlan(NAMESPACE, name, replicas=planned))
        for device, replica in zip(self.devices, planned, strict=True):
            running = c.ReportedReplica(replica.replica_id, m.ReplicaStatus(m.ReplicaPhase.READY))
            await write(c.ReportReplicas(device.name, (running,)))
            device.end()
            device.entries.clear()
            device.replica_id, device.each = replica.replica_id, worker.each
        for device in self.devices:
            device.start()

    async def _compute(self) -> None:
        step_s = self.profile.item_s / 4
        while True:
            await asyncio.sleep(step_s)
            for device in self.devices:
                device.compute(step_s)

    async def _trouble(self, device: Device, until_s: float) -> None:
        rng, world = self._rng, self.fabric.world
        while self.profile.device_faults:
            await asyncio.sleep(rng.expovariate(1 / 5))
            if world.loop.time() >= until_s or (process := device.process) is None:
                return
            fault, lasts_s = rng.choice(self.profile.device_faults), rng.choice((1, 5, 45))
            world.note(f"fault: {fault} {device.name} for {lasts_s} s")
            world.counts[f"devices: {fault}"] += 1
            device.is_still, device.is_paused = fault in ("sleep", "power_cut"), fault == "pause"
            process.frozen = fault == "sleep"
            if fault in ("restart_agent", "power_cut"):
                device.end(power_cut=fault == "power_cut")
            device.changed()
            await asyncio.sleep(lasts_s)
            device.is_still = device.is_paused = False
            if fault == "sleep":
                world.loop.thaw(process)
            device.changed()
            device.start()

    async def drain(self) -> None:
        loop, ledger = self.fabric.world.loop, self.fabric.ledger
        changed_s, done = loop.time(), 0
        while ledger.state.table(LiveRun) and not self.fabric.world.failures:
            await asyncio.sleep(0.1)
            if done != (done := sum(len(each) for each in ledger.history.values())):
                changed_s = loop.time()
            left = (
                [(run.id, token) for run, token, _ in self.fabric.tokens()][-2:]
                if loop.time() > changed_s + _STUCK_S
                else []
            )
            assert not left, f"an item has no result: {left}"

    def ends(self) -> dict[str, list[Any]]:
        """Returns the details of the records with which each item has ended."""
        ends: dict[str, list[Any]] = {text: [] for texts in self._pages.values() for text in texts}
        for run_id, texts in self._pages.items():
            for record in self.fabric.ledger.history[run_id]:
                if (
                    record.type in ("step.succeeded", "step.failed")
                    and (detail := json.loads(record.detail)).get("role") == "item"
                ):
                    ends[texts[record.index]].append(detail)
        return ends

    def check(self) -> None:
        failed = 0
        for text, ends in self.ends().items():
            assert ends, f"an item has no result: {text}"
            assert len(ends) == 1, f"an item has two results: {text}"
            assert len(self.starts[text]) <= 1 or not self.profile.at_most_once, f"an item started twice: {text}"
            if (output := ends[0].get("output")) is None:
                failed += 1
                assert self.profile.at_most_once, f"item {text} failed on {self.starts[text]}: {ends}"
                assert ends[0]["error"]["code"] in ("Interrupted", "Lost"), ends
                continue
            assert output["node"] in self.starts[text]
            assert output["artifact"] == _result(text, output["node"]), f"item {text} has another's result"
            self.done_by[output["node"]] += 1
        self.fabric.world.counts["items"] += self.done_by.total()
        self.fabric.world.counts["items failed"] += failed
        self.fabric.world.counts["items started again"] += sum(len(each) - 1 for each in self.starts.values() if each)
