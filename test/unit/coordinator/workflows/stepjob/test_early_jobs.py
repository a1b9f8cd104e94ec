"""Jobs that start ahead of their attempts, on a real coordinator without nodes."""

import json

import pytest

from cloudless import contexts
from cloudless.client import AsyncClient
from cloudless.coordinator.workflows.jobs import controller, early
from cloudless.coordinator.workflows.runs.engine import engine_of
from cloudless.coordinator.workloads.core.records import retries
from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.ctl import in_thread
from cloudless.testing.waiting import eventually
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.run import Failure

MAIN = {"name": "main", "image": "etl:1", "envFrom": [{"configMapRef": {"name": "settings", "optional": True}}]}
JOB = {"containers": [MAIN | {"env": [{"name": "CLOUDLESS_EARLY_START", "value": "true"}]}]}


class Chain:
    """A run of the steps a and b, in which a runs."""

    def __init__(self, coordinator, client):
        self.coordinator, self.client = coordinator, client

    async def ctl(self, *words, **options):
        done = await in_thread(self.coordinator.admin_context, *words, **options)
        assert done.code == 0, done.err

    async def start(self, *more, second=JOB):
        steps = [{"name": "a", "job": JOB, "onError": "Continue"}, {"name": "b", "job": second, "needs": ["a"]}, *more]
        manifest = {"apiVersion": "cloudless.dev/v1", "kind": "Workflow", "metadata": {"name": "w"}}
        await self.ctl("apply", "-f", "-", stdin=json.dumps(manifest | {"spec": {"steps": steps}}))
        self.run = (await self.client.runs.start("w")).id

    async def jobs(self, **wanted):
        """Waits until exactly these steps have a job, each with whether that is early. Returns the jobs by step."""

        def found():
            return {key[1].split("-")[1]: job for key, job in self.coordinator.state.workloads.items()}

        await eventually(found, lambda jobs: {step: retries.is_early(job) for step, job in jobs.items()} == wanted)
        return found()

    async def end_first(self, event=lambda token: events.Complete(token, 1, '"rows"')):
        token = (await self.jobs(a=False, b=True))["a"].spec.step.token
        await engine_of(self.coordinator).send("default", self.run, event(token))


@pytest.fixture
async def chain(tmp_path, monkeypatch):
    monkeypatch.setattr(early, "WAIT_MS_MAX", 3_600_000)
    monkeypatch.setattr(controller.StepJobController, "_is_crowded", lambda *_: False)  # no job gets a node here
    async with (
        running_coordinator(tmp_path) as coordinator,
        AsyncClient(contexts.load(coordinator.admin_context).get(), timeout_s=60) as client,
    ):
        yield Chain(coordinator, client)


async def test_the_early_job_becomes_that_of_its_attempt_without_a_restart(chain):
    await chain.start()
    before = (await chain.jobs(a=False, b=True))["b"]
    await chain.end_first()
    after = (await chain.jobs(b=False))["b"]
    assert (after.created_at_ms, after.generation, after.spec) == (before.created_at_ms, 1, before.spec)


async def test_a_step_gets_the_settings_that_the_previous_one_has_stored(chain):
    await chain.start()
    await chain.jobs(a=False, b=True)
    await chain.ctl("configmap", "create", "settings", "--from-literal", "WATERMARK=7")
    stored = chain.coordinator.store.applied_index
    await chain.end_first()
    job = (await chain.jobs(b=False))["b"]
    assert job.created_at_ms >= chain.coordinator.state.table(early.ConfigMap)["default", "settings"].created_at_ms
    assert (job.revision > stored, job.spec.step.attempt) == (True, 1)


async def test_a_job_whose_arguments_come_from_the_previous_output_is_made_again(chain):
    await chain.start(second={"containers": [JOB["containers"][0] | {"args": ["${{ steps.a.output }}"]}]})
    await chain.end_first()
    assert (await chain.jobs(b=False))["b"].spec.containers[0].args == ("rows",)


async def test_no_other_step_gets_the_early_job_after_a_failure(chain):
    await chain.start({"name": "alarm", "job": JOB, "needs": ["a"], "trigger": "oneFailed"})
    await chain.end_first(lambda token: events.Fail(token, 1, Failure("Broken"), retries=0))
    assert (await chain.jobs(alarm=False))["alarm"].spec.step.attempt == 1


async def test_an_early_job_goes_beside_a_long_step_and_with_its_run(chain, monkeypatch):
    monkeypatch.setattr(controller, "_EARLY_CHECK_S", 0.05)
    await chain.start()
    await chain.jobs(a=False, b=True)
    await chain.client.runs.cancel(chain.run)
    await chain.jobs()
    await chain.start()
    await chain.jobs(a=False, b=True)
    monkeypatch.setattr(early, "WAIT_MS_MAX", 0)
    await chain.jobs(a=False)


async def test_an_early_job_takes_no_capacity_from_any_step_that_waits_for_a_node(chain, monkeypatch):
    monkeypatch.setattr(controller, "_EARLY_CHECK_S", 0.05)
    await chain.start()
    await chain.jobs(a=False, b=True)
    monkeypatch.undo()
    monkeypatch.setattr(early, "WAIT_MS_MAX", 3_600_000)
    await chain.jobs(a=False)
