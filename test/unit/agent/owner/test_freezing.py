"""A pause freezes batch work, which then goes on where it was."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from cloudless.agent.core.owner import Terms, Verdict
from cloudless.agent.owner.enforcer import OwnerRules
from cloudless.core.batch import BATCH_LABEL
from cloudless.core.model import ReplicaPhase
from cloudless.core.spec import RestartPolicyKind, WorkloadType
from cloudless.errors import Unavailable
from cloudless.testing.fakes.leased import LeasedNode, leased
from cloudless.testing.fakes.runtime import Behaviour, FakeRuntime
from cloudless.testing.fakes.supervised import PROBE, assignment, tell
from cloudless.testing.simloop import run

PAUSED = Verdict(False, "Paused", "the owner has paused this device", evicting=True)
UNPLUGGED = Verdict(False, "OnBattery", "on battery")


def job(**fields):
    made = assignment("job-1", **{"policy": RestartPolicyKind.ON_FAILURE, **fields})
    return replace(made, spec=replace(made.spec, type=WorkloadType.JOB))


def enforce(supervisor, verdict=Verdict()):  # noqa: B008 (frozen)
    OwnerRules(SimpleNamespace(terms=Terms(), verdict=verdict, refuses_processes=False), supervisor).apply()


def status(node, replica_id="job-1"):
    return node.supervisor.reports.get(replica_id).status


def is_frozen(node, replica_id="job-1"):
    return node.device.sandboxes[replica_id].containers["main"].frozen


@pytest.mark.parametrize("policy", [RestartPolicyKind.NEVER, RestartPolicyKind.ON_FAILURE])
def test_a_paused_job_is_neither_probed_nor_restarted_and_finishes_afterwards(tmp_path, policy):
    async def story(node):
        node.device.behave = lambda *_: Behaviour(exit_after_ms=60_000)
        node.healthy = lambda check: not is_frozen(node)
        async with node.agent() as supervisor:
            await supervisor.assign(1, [job(policy=policy, liveness=PROBE)])
            await asyncio.sleep(50)
            enforce(supervisor, PAUSED)
            await asyncio.sleep(3_600)
            assert (status(node).phase, status(node).reason) == (ReplicaPhase.RUNNING, "Frozen")
            assert (supervisor.is_frozen("job-1"), is_frozen(node)) == (True, True)
            enforce(supervisor)
            await asyncio.sleep(11)
            assert (status(node).phase, status(node).restart_count) == (ReplicaPhase.SUCCEEDED, 0)

    tell(tmp_path, story)


@pytest.mark.parametrize(("verdict", "service"), [(PAUSED, "waiting"), (UNPLUGGED, "running")])
def test_only_batch_work_is_frozen(tmp_path, verdict, service):
    async def story(node):
        async with node.agent() as supervisor:
            await supervisor.assign(1, [assignment(), replace(assignment("warm-1"), labels={BATCH_LABEL: ""})])
            await asyncio.sleep(5)
            enforce(supervisor, verdict)
            await asyncio.sleep(60)
            assert (is_frozen(node, "warm-1"), is_frozen(node, "web-1")) == (True, False)
            assert status(node, "web-1").containers[0].state == service

    tell(tmp_path, story)


@pytest.mark.parametrize("still_paused", [True, False])
def test_frozen_work_survives_a_restart_of_the_agent(tmp_path, still_paused):
    async def story(node):
        async with node.agent() as supervisor:
            await supervisor.assign(1, [job()])
            await asyncio.sleep(5)
            enforce(supervisor, PAUSED)
            await asyncio.sleep(5)
        assert is_frozen(node)
        async with node.agent(ready=False) as supervisor:
            enforce(supervisor, PAUSED if still_paused else Verdict())
            await asyncio.sleep(60)
            assert (is_frozen(node), node.starts()["job-1"]) == (still_paused, 1)
            await supervisor.assign(2, [])  # the fake refuses to stop a frozen container
            await asyncio.sleep(1)
            assert not node.device.sandboxes

    tell(tmp_path, story)


def test_work_that_cannot_be_frozen_is_evicted(tmp_path, monkeypatch):
    async def refuse(self, replica_id, frozen):
        if frozen:
            raise Unavailable("not permitted")

    async def story(node):
        async with node.agent() as supervisor:
            await supervisor.assign(1, [job()])
            await asyncio.sleep(5)
            enforce(supervisor, PAUSED)
            await asyncio.sleep(60)
            assert (status(node).reason, status(node).containers[0].state) == ("Evicted", "exited")

    monkeypatch.setattr(FakeRuntime, "set_frozen", refuse)
    tell(tmp_path, story)


def test_a_job_whose_lease_expires_is_frozen_until_the_renewal(tmp_path):
    async def story(node):
        async with node.agent():
            await node.told(1, leased(job(policy=RestartPolicyKind.NEVER), 60_000))
            await asyncio.sleep(600)
            assert is_frozen(node)
            await node.renewed()
            await asyncio.sleep(1)
            assert (is_frozen(node), status(node).phase, node.starts()["job-1"]) == (False, ReplicaPhase.READY, 1)

    run(lambda loop: story(LeasedNode(loop, tmp_path)))
