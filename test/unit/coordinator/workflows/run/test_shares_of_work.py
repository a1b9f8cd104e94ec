"""A namespace that fills a pool of the workflow engine leaves room for another."""

import asyncio
from collections import Counter
from types import SimpleNamespace

import pytest

from cloudless.coordinator.workflows.jobs import controller, plan
from cloudless.coordinator.workflows.runs import index, polling
from cloudless.coordinator.workflows.triggers import loop, messages
from cloudless.coordinator.workflows.triggers.agenda import Agenda, Subject
from cloudless.coordinator.workflows.triggers.buffer import FABRIC
from cloudless.errors import ResourceExhausted


class EmptyIndex:
    def __init__(self):
        self.on_run = []

    async def settle(self):
        pass

    def members(self, bucket):
        return ()


async def test_waiting_workers(monkeypatch):
    monkeypatch.setattr(polling, "POLLS_MAX", 8)
    polls = polling.Polls(EmptyIndex(), commit=None)

    def poll(namespace, wait_s):
        return polls.poll(polling.Poll((index.WORKER, namespace, "t"), "worker", 1000), wait_s)

    waiting = [asyncio.create_task(poll("busy", 3600)) for _ in range(6)]
    await asyncio.sleep(0)
    with pytest.raises(ResourceExhausted, match="has its share"):
        await poll("busy", 0)
    assert await poll("other", 0) == []
    for each in waiting:
        each.cancel()
    await asyncio.gather(*waiting, return_exceptions=True)
    assert await poll("busy", 0) == []


def test_buffered_messages():
    used = Counter({"a": 100, "b": 100, "c": 100, "busy": 75, FABRIC: 375})
    with pytest.raises(ResourceExhausted, match="its share"):
        messages._require_room(used, "busy", 1, 100, "100 messages")
    messages._require_room(used, "other", 1, 100, "100 messages")


def test_triggers(monkeypatch):
    agenda = Agenda()
    monkeypatch.setattr(loop, "IN_FLIGHT_MAX", 8)
    monkeypatch.setattr(loop, "catalog_of", lambda engine: SimpleNamespace(agenda=agenda))
    triggers = loop.TriggerLoop(SimpleNamespace(store=SimpleNamespace(clock_stability=None), index=EmptyIndex()))
    for number in range(20):
        agenda.add(Subject("schedule", "busy", f"w{number}"))
    assert len(list(triggers._take_work(1))) == 6
    agenda.add(late := Subject("schedule", "other", "w"))
    assert list(triggers._take_work(1)) == [late]


def test_step_jobs(monkeypatch):
    begun = []
    monkeypatch.setattr(controller, "IN_FLIGHT_MAX", 8)
    monkeypatch.setattr(plan, "plan", lambda *_: [SimpleNamespace(name=f"job-{number}") for number in range(20)])
    monkeypatch.setattr(controller.StepJobController, "_work", lambda self, key, action, term: key[0])
    store = SimpleNamespace(snapshot=SimpleNamespace(state=None))
    jobs = controller.StepJobController(SimpleNamespace(store=store, index=EmptyIndex(), live=lambda *_: None))
    monkeypatch.setattr(jobs, "spawn", lambda work, ends_with_term: begun.append(work))
    for namespace in ("busy", "other"):
        jobs._dirty.add(namespace, (namespace, 1))
        jobs._start(term=1)
    assert Counter(begun) == {"busy": 6, "other": 2}
