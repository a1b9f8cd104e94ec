"""A pipeline beside the generated workflows: pooled sensors write a dataset, which starts another workflow.
Each run also writes the two halves of a partition, which starts a third."""

from __future__ import annotations

import asyncio
import json
from collections import Counter
from typing import Final

from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.coordinator.workflows.runs.starts import StartRequest
from cloudless.coordinator.workflows.triggers import loop, pools
from cloudless.testing.sim_workflow.fabric import NAMESPACE, Fabric
from cloudless.testing.workflow.manifests import JOB, spec_of
from cloudless.workflow.engine.model.history import HistoryRecord, Type
from cloudless.workflow.engine.model.run import Status

_SLOTS: Final = 2
_START_PAUSE_S: Final = 5.0
_SENSOR: Final = "pool: db, sensor: {every: 1s, timeout: 20s, until: output % 3 != 0}, retry: {maxRetries: 2}"
_JOIN: Final = "join, set: {key: '${{ input.partitionKey }}'}"


def _half(name: str) -> str:
    return name + ", writes: [" + name + "], set: {partitions: {" + name + ": ['${{ string(run.id) }}']}}"


async def run(fabric: Fabric, until_s: float) -> None:
    await fabric.call(_create_pool)
    await fabric.deploy("consumer", spec_of("a, worker: {type: db}, pool: db", startOn="[{datasets: [d]}]"))
    steps = f"a, worker: {{type: db}}, forEach: {{items: 2}}, {_SENSOR}", f"b, {JOB}, writes: [d], {_SENSOR}"
    await fabric.deploy("joiner", spec_of(_JOIN, startOn="[{partitions: {left: {}, right: {}}}]"))
    await fabric.deploy("producer", spec_of(*steps, _half("left"), _half("right") + ", needs: [b]"))
    while fabric.world.loop.time() < until_s:
        name = f"producer/{next(fabric.numbers)}"
        request = StartRequest(NAMESPACE, "producer", actor=name, key=name)
        await fabric.call(lambda engine: engine.start(request))  # noqa: B023
        await asyncio.sleep(_START_PAUSE_S)


async def _create_pool(engine: RunEngine) -> None:
    await engine.transact(lambda each: pools.resize(each, loop.catalog_of(engine), NAMESPACE, "db", _SLOTS))


def check_pool(fabric: Fabric) -> None:
    states = [token.status for _, token, node in fabric.tokens() if node.pool and node.pool.name]
    assert states.count(Status.QUEUED) + states.count(Status.RUNNING) <= _SLOTS, "a pool is exceeded"
    fabric.world.counts["waits for a pool"] += Status.POOLED in states


def has_unconsumed_write(fabric: Fabric) -> bool:
    return _story(fabric).endswith("w") or bool(_whole_partitions(fabric).keys() - _joined(fabric).keys())


def check_starts(fabric: Fabric) -> None:
    story = _story(fabric)
    assert story.count("s") <= story.count("w"), "a write starts two runs"
    assert _joined(fabric) <= _whole_partitions(fabric), "a partition starts a run too early or twice"
    fabric.world.counts["runs by partition"] += _joined(fabric).total()
    records = (each for history in fabric.ledger.history.values() for each in history)
    fabric.world.counts["sensors not ready"] += sum('"NotReady"' in each.detail for each in records)


def _successes(fabric: Fabric, workflow: str, step: str) -> list[tuple[int, HistoryRecord]]:
    found = (
        (run, each) for run, each in fabric.ledger.ordered if (each.type, each.node) == (Type.STEP_SUCCEEDED, step)
    )
    return [(run, each) for run, each in found if fabric.ledger.runs[run].workflow == workflow]


def _whole_partitions(fabric: Fabric) -> Counter[str]:
    left, right = (Counter(str(run) for run, _ in _successes(fabric, "producer", x)) for x in ("left", "right"))
    return left & right


def _joined(fabric: Fabric) -> Counter[str]:
    by_run = dict(_successes(fabric, "joiner", "join"))
    return Counter(json.loads(each.detail)["output"]["key"] for each in by_run.values())


def _story(fabric: Fabric) -> str:
    """The writes (w) and the consumer's starts (s), in the order of the log."""
    letters = {("producer", Type.STEP_SUCCEEDED.value, "b"): "w", ("consumer", Type.RUN_STARTED.value, ""): "s"}
    runs = fabric.ledger.runs
    return "".join(letters.get((runs[run].workflow, each.type, each.node), "") for run, each in fabric.ledger.ordered)
