"""The jobs of steps on a real coordinator without nodes, so that they stay pending."""

from __future__ import annotations

import asyncio
import json

import pytest

from cloudless import contexts
from cloudless.api.v1 import step_job_pb2, step_job_pb2_grpc
from cloudless.client import AsyncClient, AsyncWorker
from cloudless.coordinator.access.core.policy.admission import admitted
from cloudless.coordinator.core.commands import DeleteWorkload, PutWorkload
from cloudless.coordinator.workflows.jobs import controller
from cloudless.core.quick import replace
from cloudless.core.spec import Metadata
from cloudless.testing.coordinator import failure_of, running_coordinator
from cloudless.testing.ctl import in_thread
from cloudless.testing.waiting import eventually

JOB = {"containers": [{"name": "main", "image": "etl:1", "args": ["${{ input }}"]}]}


class World:
    def __init__(self, coordinator, client):
        self.coordinator, self.client, self.runs = coordinator, client, client.runs

    async def apply(self, kind, spec):
        manifest = {"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": {"name": "w"}, "spec": spec}
        done = await in_thread(self.coordinator.admin_context, "apply", "-f", "-", stdin=json.dumps(manifest))
        assert done.code == 0, done.err

    async def start(self, given="x", *, job=JOB, **step):
        await self.apply("Workflow", {"steps": [{"name": "a", "job": job, **step}]})
        return (await self.runs.start("w", given)).id

    async def jobs(self, *names):
        """Waits until the workloads are exactly these."""
        await eventually(
            lambda: sorted(key[1] for key in self.coordinator.state.workloads), lambda seen: seen == sorted(names)
        )
        return [self.coordinator.state.workloads["default", name] for name in names]

    async def error_of(self, run_id):
        return (await self.runs.wait(run_id, timeout_s=60, check=False)).error

    async def propose(self, command):
        command = admitted(self.coordinator.state, command, "user/test", str, int)
        await self.coordinator.store.propose(command, actor="user/test")


@pytest.fixture
async def world(tmp_path):
    async with (
        running_coordinator(tmp_path) as coordinator,
        AsyncClient(contexts.load(coordinator.admin_context).get(), timeout_s=60) as client,
    ):
        yield World(coordinator, client)


async def test_a_job_never_restarts_keeps_values_plain_and_goes_with_its_attempt(world):
    env = [{"name": "FIXED", "value": "$(OTHER)"}, {"name": "GIVEN", "value": "${{ input }}"}]
    main = {**JOB["containers"][0], "args": ["$(FIXED)", "${{ input }}"], "env": env, "substitution": "Kubernetes"}
    run = await world.start("$(SECRET)", job={"containers": [main]}, timeout="1h")
    (job,) = await world.jobs(f"w-a-{run}-2-1")
    assert (job.spec.restart_policy.policy, job.spec.disruption.lease_duration_ms) == ("Never", 3_600_000)
    assert (job.spec.containers[0].args, job.spec.step.verbatim) == (("$(FIXED)", "$$(SECRET)"), ("main/GIVEN",))
    await world.runs.cancel(run)
    await world.jobs()


async def test_a_job_that_is_deleted_before_it_ran_returns_and_a_taken_name_costs_no_retry(world):
    run = await world.start()
    (job,) = await world.jobs(f"w-a-{run}-2-1")
    await world.propose(PutWorkload(Metadata(f"w-a-{run + 1}-2-1", "default"), replace(job.spec, step=None)))
    await world.propose(DeleteWorkload("default", job.metadata.name))
    await world.runs.start("w", "x")
    foreign, *_ = await world.jobs(f"w-a-{run + 1}-2-1", f"w-a-{run + 1}-2-2", f"w-a-{run}-2-1")
    assert foreign.spec.step is None


async def test_controller_is_idle_while_nothing_changes(world, monkeypatch):
    run = await world.start()
    await world.jobs(f"w-a-{run}-2-1")
    rounds, start = [], controller.StepJobController._start
    monkeypatch.setattr(controller.StepJobController, "_start", lambda *given: rounds.append(start(*given)))
    await world.runs.start("w", "x")
    await world.jobs(f"w-a-{run}-2-1", f"w-a-{run + 1}-2-1")
    for _ in range(1000):
        await asyncio.sleep(0)
    assert 0 < len(rounds) < 100


async def test_a_refusal_fails_the_attempt_with_its_cause(world):
    error = await world.error_of(await world.start("a\0b"))
    assert (error.code, error.message.partition(":")[0]) == ("InvalidJob", "job.containers[0].args[0]")
    rule = {"name": "author", "effect": "deny", "cel": "actor.name == 'user/admin' && actor.role == 'admin'"}
    await world.apply("Policy", {"rules": [rule]})
    error = await world.error_of((await world.runs.start("w", "x")).id)
    assert error.code == "PolicyDenied"
    assert "author" in error.message


async def test_a_full_quota_of_workloads_waits(world):
    await world.apply("Quota", {"hard": {"workloads": 1}})
    first = await world.start()
    await world.jobs(f"w-a-{first}-2-1")
    second = (await world.runs.start("w", "x")).id
    async with world.coordinator.channel() as channel:
        request = step_job_pb2.GetStepLogsRequest(run=second, step="a")
        (told,) = [each async for each in step_job_pb2_grpc.StepJobServiceStub(channel).GetStepLogs(request)]
    assert "quota" in told.note
    await world.runs.cancel(first)
    await world.jobs(f"w-a-{second}-2-1")


async def test_a_node_reaches_only_the_steps_that_it_runs(world):
    run = await world.start()
    await world.jobs(f"w-a-{run}-2-1")
    await eventually(lambda: world.coordinator.state.replicas)
    (replica_id,) = world.coordinator.state.replicas
    async with world.coordinator.channel(await world.coordinator.node("other")) as channel:
        stub = step_job_pb2_grpc.StepJobServiceStub(channel)
        for name in ("GetStepInput", "ReportStepResult", "SaveStepLogs"):
            request = getattr(step_job_pb2, f"{name}Request")(replica_id=replica_id)
            assert (await failure_of(getattr(stub, name)(request))).reason == "StepNotAssigned"


async def test_a_new_leader_removes_the_job_of_a_run_that_is_gone(tmp_path, monkeypatch):
    async with running_coordinator(tmp_path) as coordinator:
        async with AsyncClient(contexts.load(coordinator.admin_context).get(), timeout_s=60) as client:
            world = World(coordinator, client)
            run = await world.start()
            (job,) = await world.jobs(f"w-a-{run}-2-1")
        monkeypatch.setattr(controller, "IN_FLIGHT_MAX", 0)  # this leader does nothing more
        stray = replace(job.spec, step=replace(job.spec.step, run=run + 7))
        await world.propose(PutWorkload(Metadata("stray", "default"), stray))
        await world.jobs(job.metadata.name, "stray")
    monkeypatch.undo()
    async with running_coordinator(tmp_path) as world.coordinator:
        await world.jobs(job.metadata.name)


@pytest.mark.slow
async def test_a_job_that_cannot_start_is_replaced_by_that_of_the_fixed_version(world):
    async def ctl(*words):
        done = await in_thread(world.coordinator.admin_context, *words, f"run/{run}")
        return done.out + done.err

    run, fixed = await world.start(), {"containers": [{**JOB["containers"][0], "image": "etl:2"}]}
    await world.jobs(f"w-a-{run}-2-1")
    await world.apply("Workflow", {"steps": [{"name": "a", "job": fixed}]})
    assert "is on version 2" in await ctl("workflow", "migrate")
    (job,) = await world.jobs(f"w-a-{run}-2-2")
    assert job.spec.containers[0].image.endswith("etl:2")
    await world.runs.cancel(run)
    await world.apply("Workflow", {"steps": [{"name": "other", "set": {"x": 1}}]})
    assert "--latest" in await ctl("workflow", "migrate")
    assert "on version 3" in await ctl("workflow", "rerun", "--latest")
    assert (await world.runs.wait(run, timeout_s=60)).output == {"x": 1}
    assert "other" in await ctl("describe")
    assert "run.migrated" in await ctl("workflow", "history")


@pytest.mark.slow
async def test_a_worker_gets_the_large_list_of_a_fan_out(world):
    parts = {"name": "a", "forEach": {"items": 450}, "set": {"x": "${{ input }}${{ item }}"}}
    merge = {"name": "b", "needs": ["a"], "worker": {"type": "merge"}, "input": "${{ steps.a.output }}"}
    await world.apply("Workflow", {"steps": [parts, merge]})
    worker, text = AsyncWorker(world.client), "ü" * 500
    worker.handler("merge")(lambda task: task.input == [{"x": f"{text}{number}"} for number in range(450)])
    async with asyncio.TaskGroup() as group:
        group.create_task(worker.run())
        run = await world.runs.wait((await world.runs.start("w", text)).id, timeout_s=60)
        worker.stop()
    assert run.output is True
