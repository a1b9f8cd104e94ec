"""The commands and the Python client for workflow runs, against a coordinator in the test's process."""

from __future__ import annotations

import asyncio
import json
import re
import shlex
import threading
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from cloudless import contexts
from cloudless.api.v1 import run_pb2
from cloudless.client import AsyncClient, AsyncWorker, BusinessError, Task, TaskError
from cloudless.ctl import main
from cloudless.ctl.app import COMPLETION_VARIABLE, App
from cloudless.ctl.cli import options
from cloudless.ctl.output import table
from cloudless.ctl.resources import Query
from cloudless.ctl.resources.run import calls, drawing, progress, resource
from cloudless.errors import FailedPrecondition, InvalidArgument, Unavailable
from cloudless.testing.coordinator import RunningCoordinator, running_coordinator, running_coordinators
from cloudless.testing.ctl import Outcome, in_thread
from cloudless.testing.waiting import eventually
from cloudless.testing.workflow import dmn
from cloudless.testing.workflow.workflows import dag, task
from cloudless.workflow.engine.model.graph import Graph

HEAD = "apiVersion: cloudless.dev/v1\nkind: Workflow\nmetadata: {name: w}\nspec:\n"
ORDER = """
  inputSchema: {type: object, properties: {zip: {type: string}}}
  steps:
    - {name: load, worker: {type: echo}, input: "${{ input }}"}
    - {name: each, needs: [load], forEach: {items: [1, 2, 3]}, worker: {type: echo}, input: "${{ item }}"}
    - name: inner
      needs: [load]
      steps:
        - {name: ask, form: {schema: {required: [ok], properties: {ok: {type: boolean}}}}, next: pick}
        - {name: pick, switch: [{when: steps.ask.output.ok, next: done}, {next: ask}]}
        - {name: done, set: {a: 1}}
    - {name: review, needs: [each, inner], approval: {title: "Ship to ${{ input.zip }}?"}}
    - {name: ship, needs: [review], when: steps.review.output.approved, worker: {type: echo}, input: "${{ input }}"}
"""
DRAWN = """\
Steps:
  STEP           TYPE       NOTES
  ●   load       worker     type echo
  ├─● each       worker     for each of [1,2,3]; type echo
  ● │ inner      steps
  │ │   ● ask    form
  │ │   ● pick   switch     → done if steps.ask.output.ok; ↺ ask otherwise
  │ │   ■ done   set
  ●─╯ review     approval
  ■   ship       worker     when steps.review.output.approved; type echo
"""
PROCESS = """\
<definitions xmlns="http://www.omg.org/spec/BPMN/20100524/MODEL" xmlns:zeebe="http://camunda.org/schema/zeebe/1.0">
  <process id="p" isExecutable="true">
    <startEvent id="start"/>
    <userTask id="ask"><extensionElements><zeebe:formDefinition formId="details"/></extensionElements></userTask>
    <endEvent id="other"/>
    <sequenceFlow id="f1" sourceRef="start" targetRef="ask"/>
    <sequenceFlow id="f2" sourceRef="late" targetRef="other"/>
    <boundaryEvent id="late" attachedToRef="ask">
      <timerEventDefinition><timeDuration>P1D</timeDuration></timerEventDefinition>
    </boundaryEvent>
  </process>
</definitions>
"""
Ctl = Callable[..., Awaitable[Outcome]]


@pytest.fixture
async def coordinator(tmp_path: Path) -> AsyncIterator[RunningCoordinator]:
    async with running_coordinator(tmp_path) as running:
        yield running


@pytest.fixture
async def client(coordinator: RunningCoordinator) -> AsyncIterator[AsyncClient]:
    """In the namespace `shop`, where a worker runs."""
    async with AsyncClient(contexts.load(coordinator.admin_context).get(), namespace="shop", timeout_s=60) as client:
        worker = AsyncWorker(client, lease_s=120)
        worker.handler("echo")(lambda task: task.input)

        @worker.handler("check")
        async def check(task: Task) -> Any:
            if task.input == "decline":
                raise BusinessError("Declined", payload={"by": "bank"})
            if task.input == "bad" or (task.input == "flaky" and task.attempt == 1):
                raise TaskError("\x1b[2J[bold]no\ngood", code="Bad", delay_s=0)
            return task.input

        running = asyncio.create_task(worker.run())
        yield client
        worker.stop()
        await running


@pytest.fixture
def ctl(coordinator: RunningCoordinator) -> Ctl:
    async def run(line: str, *, code: int = 0, stdin: str = "") -> Outcome:
        words = shlex.split(line)
        words += [] if "-n" in words else ["-n", "shop"]
        outcome = await in_thread(coordinator.admin_context, *words, "--request-timeout=60s", stdin=stdin)
        assert outcome.code == code, outcome
        assert "\x1b" not in outcome.out + outcome.err
        return outcome

    return run


def hinted(outcome: Outcome) -> str:
    """The last command that a hint names, without the program."""
    return re.findall(r"^hint: .*: cloudlessctl (.* -n shop)", outcome.err, re.MULTILINE)[-1]


async def completed(coordinator: RunningCoordinator, line: str) -> list[str]:
    request = {"COMP_WORDS": f"cloudlessctl {line}", "COMP_CWORD": str(len(line.split(" ")))}
    app = App(
        environment={
            "CLOUDLESS_CONFIG": str(coordinator.admin_context),
            COMPLETION_VARIABLE: "bash_complete",
            **request,
        }
    )
    with mock.patch.object(options, "COMPLETION_TIMEOUT_MS", 60_000), mock.patch.object(app, "print") as printed:
        await asyncio.to_thread(main.run, [], app)
    return [each.removeprefix("plain,") for each in printed.call_args.args[0].split()]


async def test_a_run_is_started_followed_and_answered_by_its_hints(ctl: Ctl, client: AsyncClient) -> None:
    await ctl("apply -f -", stdin=HEAD + ORDER)
    assert DRAWN in (await ctl("describe workflow/w")).out
    assert "run workflow/w" in (await ctl("run w", code=3)).err
    assert "are for workflows" in (await ctl("run w --wait", code=2)).err
    assert (await ctl("run workflow/w --set zip=100 --key k")).out == "run/1 started\n"
    assert "run/1 has not finished" in (await ctl("run workflow/w --key k --wait --timeout 100ms", code=6)).err

    complete = hinted(await ctl("wait run/1 --for task"))
    assert complete == "task complete run/1 inner.ask -n shop"
    assert re.search(r"ok +boolean +yes", (await ctl("task show 1")).out)
    assert "it has: ok" in (await ctl(complete, code=2)).err
    assert "$.ok" in (await ctl(f"{complete} --set ok=3", code=2)).err
    assert "user/admin" in (await ctl("task claim 1")).out
    await ctl("task release 1")
    await ctl(f"{complete} --set ok=false")
    await ctl("wait run/1 --for task")
    assert re.search(r"● ask +form +Waiting .*visit 2", (await ctl("describe run/1")).out)
    await ctl(f"{complete} -f -", stdin="ok: true")

    approve = hinted(await ctl("wait run/1 --for task"))
    assert [each["title"] for each in json.loads((await ctl("task list -o json")).out)["items"]] == ["Ship to 100?"]
    await ctl(f"{approve} -m fine")
    done = await ctl("run workflow/w --key k --wait")
    assert re.fullmatch(r'run/1 succeeded in \S+\n\{\n  "zip": "100"\n\}\n', done.out)
    assert re.search(r"^each: succeeded in \S+ \(3 of 3 done\)$", done.err, re.MULTILINE)
    assert (await ctl("get run/1 -o jsonpath={.output.zip}")).out == "100\n"
    assert json.loads((await ctl("wait run/1 -o json")).out)["items"][0]["phase"] == "Succeeded"
    assert '"comment": "fine"' in (await ctl("workflow history 1 review")).out
    assert "ended without a task" in (await ctl("wait run/1 --for task", code=1)).err
    assert "has no job step" in (await ctl("logs run/1", code=3)).err
    await ctl("delete run/1")
    assert (await ctl("get runs")).err == "no runs in namespace shop\n"


async def test_an_operator_repairs_runs(ctl: Ctl, client: AsyncClient, coordinator: RunningCoordinator) -> None:
    first = """
  vars: {mode: bad}
  steps:
    - {name: a, worker: {type: check}, input: "${{ vars.mode }}", onError: Incident, next: b}
    - {name: b, wait: {message: never}, next: c}
    - {name: c, worker: {type: check}, input: "${{ vars.mode }}"}
"""
    await ctl("apply -f -", stdin=HEAD + first)
    await ctl("run workflow/w")
    resolve = hinted(await ctl("wait run/1 --for incident"))
    assert re.search(r"^1 +w +Incident", (await ctl("get runs")).out, re.MULTILINE)
    assert "Bad:  [2J[bold]no good" in (await ctl("workflow incidents")).out
    await ctl("workflow set 1 mode=good")
    assert json.loads((await ctl("workflow context 1 -o json")).out)["vars"] == {"mode": "good"}
    await ctl(resolve)
    async with client.runs.watch(1, timeout_s=60) as changes:
        async for run in changes:
            if run.steps[1].state == "waiting":
                break
    await ctl("workflow move 1 --from b --to c --set mode=bad")
    failed = await ctl("wait run/1", code=1)
    assert "error: run/1 failed at c: Bad" in failed.err
    assert "workflow rerun run/1 -n shop" in failed.err
    assert (await ctl("workflow runs w --status failed -o name")).out == "run/1\n"
    assert await completed(coordinator, "workflow rerun 1 -n shop --from ") == ["a", "b", "c"]
    assert await completed(coordinator, "run -n shop workflow/") == ["workflow/w"]
    await ctl("workflow rerun 1 --from b")
    await ctl("workflow cancel 1 --reason enough")
    assert "run/1 was cancelled: enough" in (await ctl("wait run/1", code=1)).err

    await ctl("apply -f -", stdin=HEAD + ORDER)
    assert len((await ctl("workflow versions w --no-headers")).out.splitlines()) == 2
    await ctl("apply -f -", stdin=(await ctl("workflow versions w --generation 1")).out)
    assert [step.name for step in (await client.workflows.get("w")).spec.steps] == ["a", "b", "c"]


async def test_the_client_starts_answers_and_waits(client: AsyncClient) -> None:
    steps = """
  steps:
    - {name: ask, form: {schema: {type: string}}}
    - name: pay
      needs: [ask]
      worker: {type: check}
      input: "${{ steps.ask.output }}"
      retry: {maxRetries: 1, delay: 1h}
      catch: [{codes: [Declined], output: declined}]
"""
    await client.apply(HEAD + steps)
    for answer in ("flaky", "decline", "bad"):
        run = await client.runs.start("w", key=answer)
        assert (await client.runs.start("w", key=answer)).id == run.id
        (form,) = await client.tasks.list(run_id=run.id)
        with pytest.raises(InvalidArgument):
            await client.tasks.complete(form, 3)
        await client.tasks.complete(await client.tasks.claim(form), answer)
    assert [(await client.runs.wait(id)).output for id in (1, 2)] == ["flaky", "declined"]
    with pytest.raises(FailedPrecondition, match=r"run/3 failed at step pay:  \[2J"):
        await client.runs.wait(3)
    await client.runs.rerun(3)
    assert (await client.runs.wait(3, check=False)).error.code == "Bad"
    assert [each.type for each in await client.runs.history(3, step="pay")].count("attempt.failed") == 4
    assert [run.id for run in await client.runs.list(phases=["Succeeded"], limit=1)] == [2]
    assert (await client.runs.cancel((await client.runs.start("w")).id)).phase == "Cancelled"


async def test_a_job_that_cannot_start_is_explained(
    ctl: Ctl, coordinator: RunningCoordinator, monkeypatch: pytest.MonkeyPatch
) -> None:
    await ctl("apply -f -", stdin=HEAD + "  steps: [{name: a, job: {containers: [{name: main, image: etl}]}}]")
    await ctl("run workflow/w")
    await eventually(
        lambda: any(each.placement.summary for each in coordinator.state.replicas.values()), what="a replica"
    )
    assert "the job of a is not placed: " in (await ctl("describe run/1")).out
    assert "has not started" in (await ctl("logs run/1 a")).err

    asked = threading.Event()  # once the view has the obstacles, the run may end
    monkeypatch.setattr(progress, "_OBSTACLES_PERIOD_S", 1)
    note = App.note
    monkeypatch.setattr(App, "note", lambda app, text: (note(app, text), "not placed" in text and asked.set()))
    waiting = asyncio.create_task(ctl("wait run/1", code=1))
    await eventually(asked.is_set, what="the hint")
    async with AsyncClient(contexts.load(coordinator.admin_context).get(), namespace="shop", timeout_s=60) as client:
        await client.runs.cancel(1)
    assert "hint: the job of a is not placed: " in (await waiting).err


async def test_a_task_of_a_called_run_is_named_and_a_list_is_followed(ctl: Ctl, client: AsyncClient) -> None:
    inner = HEAD.replace("{name: w}", "{name: inner}") + "  steps: [{name: ok, approval: {title: Go}}]"
    await client.apply(inner, HEAD + "  steps: [{name: a, call: {workflow: inner}, loop: {until: output.approved}}]")
    await client.runs.start("w")
    async with client.runs.watch(1, timeout_s=60) as changes:
        async for run in changes:
            if run.steps[0].child:
                break
    described = (await ctl("describe run/1")).out
    assert "↺ repeats until output.approved" in described
    assert "in run/2, ok waits for a decision: cloudlessctl task approve run/2 ok -n shop" in described

    app = App(environment={})
    app.context = client._context
    shown, _ = await asyncio.to_thread(resource.RUN.items, app, Query("shop"))
    await client.tasks.approve(await client.tasks.get(2))
    await client.runs.wait(1)
    changes = resource.changed(app, Query("shop"), shown)
    seen = [await asyncio.to_thread(next, changes) for _ in range(2)]
    app.close()
    assert [(run.id, run.phase) for run in seen] == [(1, "Succeeded"), (2, "Succeeded")]


async def test_a_worker_and_a_wait_go_on_through_another_coordinator(tmp_path: Path) -> None:
    async with running_coordinators(tmp_path) as cluster:
        leader = await cluster.leader()
        addresses = dict.fromkeys(each.api_address for each in (leader, *cluster.members.values()))
        context = replace(contexts.load(leader.admin_context).get(), coordinators=tuple(addresses))
        async with AsyncClient(context, timeout_s=120) as client:
            worker, began, killed = AsyncWorker(client, lease_s=5), asyncio.Event(), asyncio.Event()

            @worker.handler("t")
            async def handle(task: Task) -> str:
                began.set()
                await killed.wait()
                return task.step

            await client.apply(HEAD + "  steps: [{name: a, worker: {type: t}}, {name: b, needs: a, worker: {type: t}}]")
            running = asyncio.create_task(worker.run())
            waiting = asyncio.create_task(client.runs.wait((await client.runs.start("w")).id, timeout_s=120))
            await eventually(began.is_set, what="the first task")
            await cluster.kill(leader.config.id)
            killed.set()
            assert (await waiting).output == "b"
            worker.stop()
            await running


async def test_a_user_task_has_the_fields_of_its_camunda_form(ctl: Ctl, tmp_path: Path) -> None:
    (tmp_path / "p.bpmn").write_text(PROCESS)
    zip_code = {"type": "textfield", "key": "zip", "label": "Postal code", "validate": {"required": True}}
    components = [
        {"type": "text", "text": "Hello"},
        {"type": "group", "path": "address", "components": [zip_code]},
        {"type": "radio", "key": "size", "values": [{"value": "1"}, {"value": "2"}]},
        {"type": "number", "key": "total", "readonly": True},
    ]
    (tmp_path / "p.form").write_text(json.dumps({"id": "details", "components": components}))
    await ctl(f"apply -f {tmp_path}/p.bpmn -f {tmp_path}/p.form")
    await ctl("run workflow/p")
    assert re.search(r"address.zip +string +yes +Postal code", (await ctl("task show 1")).out)
    assert "it has: address.zip, size\n" in (await ctl("task complete 1", code=2)).err
    await ctl("task complete 1 --set address.zip=100 --set size=2")
    assert json.loads((await ctl("wait run/1 -o jsonpath={.output}")).out) == {"address": {"zip": "100"}, "size": "2"}
    assert re.search(r"■ other +endEvent +NotReached", (await ctl("describe run/1")).out)


async def test_validate_needs_no_fabric(tmp_path: Path) -> None:
    good = await in_thread(tmp_path / "none", "workflow", "validate", "-", stdin=HEAD + ORDER)
    assert (good.code, good.out) == (0, "workflow/w is valid: 8 steps\n")
    bad = await in_thread(tmp_path / "none", "workflow", "validate", "-", stdin=HEAD + ORDER.replace("[review]", "[x]"))
    assert (bad.code, bad.err[:9]) == (2, "stdin:17:")


def test_the_live_view_of_a_large_run_fits_the_screen() -> None:
    names = [f"step-{number}" for number in range(300)]
    drawn = drawing.lines(Graph(dag(*map(task, names))))
    run = run_pb2.WorkflowRun(id=1, phase="Running", steps=[{"id": name, "state": "succeeded"} for name in names])
    for step in run.steps[200:250]:
        step.state, step.error.code = "failed", "\x1b[2J" + "界" * 100
    lines, height = progress.frame(App(environment={}), drawn, run, [], columns=60, rows=20)
    assert height == len(lines) < 20
    assert all(line.isprintable() and table.width(line) < 60 for line in lines)
    assert lines[0].startswith("step-200 ")
    assert lines[-1].endswith("250 succeeded, 50 failed")


async def test_a_run_for_a_date_waits_for_its_pool(ctl: Ctl, client: AsyncClient) -> None:
    spec = """
  schedule: {every: 1d, start: "2026-01-01T03:00", timeZone: Asia/Tokyo, suspend: true, input: {a: 1}}
  steps: [{name: a, pool: db, worker: {type: echo}, input: "${{ [input.a, run.date, run.intervalStart] }}"}]
"""
    assert "pool db has no limit" in (await ctl("apply -f -", stdin=HEAD + spec)).err
    assert "unchanged" in (await ctl("apply -f -", stdin=(await ctl("get workflow w -o yaml")).out)).out
    assert "every " in (await ctl("describe workflow/w")).out
    assert (await ctl("workflow pool db --slots 0")).out == "pool/db now has 0 slots\n"
    assert "not a date" in (await ctl("run workflow/w --date soon", code=2)).err
    await ctl("run workflow/w --date 2026-01-31")
    assert "for a slot of pool db" in (await ctl("describe run/1")).out
    assert (await ctl("workflow pool")).out.split()[4:] == ["db", "0", "0", "1"]
    assert "pool db" not in (await ctl("doctor")).out
    with mock.patch("cloudless.workflow.engine.limits.POOL_WAIT_MS", 0):
        assert "for a slot of pool db" in (await ctl("doctor")).out
    await ctl("workflow pool db")
    await ctl("workflow pool --slots 1", code=2)
    await ctl("workflow pool db --delete")
    assert (await client.runs.wait(1, timeout_s=60)).output == [1, "2026-01-31", "2026-01-29T18:00:00Z"]
    assert json.loads((await ctl("workflow pool -o json")).out) == {"items": []}


async def test_a_directory_gives_its_processes_with_their_forms_which_check_answers(ctl: Ctl, tmp_path: Path) -> None:
    (models := tmp_path / "models").mkdir()
    days = {"type": "number", "key": "days", "validate": {"min": 1, "max": "=left"}}
    (models / "p.bpmn").write_text(PROCESS, encoding="utf-16")
    (models / "p.form").write_text(json.dumps({"id": "details", "components": [days]}))
    (models / "q.bpmn").write_text(dmn.process("q"))
    (models / "d.dmn").write_text(dmn.file(dmn.decision("d", dmn.literal("7"))))
    (models / "sketch.bpmn").write_text(PROCESS.replace('isExecutable="true"', ""))
    (models / "spare.form").write_text('{"id": "spare"}')
    assert re.search(r"note: .*sketch.bpmn, .*spare.form\n", (await ctl(f"apply -f {models}")).err)
    await ctl("run workflow/p --set left=30")
    assert "$.days violates maximum: 30" in (await ctl("task complete 1 --set days=31", code=2)).err
    await ctl("task complete 1 --set days=30")
    assert '"r": 7' in (await ctl("run workflow/q --wait")).out
    (models / "p.form").write_text("{")
    assert "not valid JSON" in (await ctl(f"apply -f {models}", code=2)).err


async def test_an_answer_has_what_its_camunda_form_would_submit(ctl: Ctl, tmp_path: Path) -> None:
    components = [
        {"type": "checkbox", "key": "urgent"},
        {"type": "checkbox", "key": "checked"},
        {"type": "number", "key": "days", "defaultValue": 3, "validate": {"required": True}},
        {"type": "textfield", "key": "to.city", "defaultValue": "Oslo"},
        {"type": "textfield", "key": "to.land", "defaultValue": "NO"},
    ]
    (tmp_path / "p.bpmn").write_text(PROCESS)
    (tmp_path / "p.form").write_text(json.dumps({"id": "details", "components": components}))
    await ctl(f"apply -f {tmp_path}")
    await ctl("run workflow/p --set to.city=Bergen --set to.floor=2")
    with mock.patch("cloudless.ctl.commands.task.form.sys") as typed:
        typed.stdin.isatty.return_value = True
        assert "did you mean 'checked'?" in (await ctl("task complete 1 --set cheked=true", code=2)).err
    assert "task show run/1 ask" in (await ctl("task complete 1 --set days=many", code=2)).err
    scripted = await ctl("task complete 1 --set checked=yes --set day=1")
    assert "warning: the form has no field 'day'; did you mean 'days'?" in scripted.err
    output = json.loads((await ctl("wait run/1 -o jsonpath={.output}")).out)
    to = {"city": "Bergen", "floor": 2, "land": "NO"}
    assert output == {"urgent": False, "checked": True, "days": 3, "day": 1, "to": to}


async def test_a_process_that_is_applied_alone_keeps_its_decision(ctl: Ctl, tmp_path: Path) -> None:
    (tmp_path / "q.bpmn").write_text(dmn.process("q"))
    (tmp_path / "d.dmn").write_text(dmn.file(dmn.decision("d", dmn.literal("7"))))
    await ctl(f"apply -f {tmp_path}")
    alone = await ctl(f"apply -f {tmp_path}/q.bpmn")
    assert ("unchanged" in alone.out, "keeps the decision d" in alone.err) == (True, True)
    (tmp_path / "q.bpmn").write_text(dmn.process("q") + "<!-- edited -->")
    await ctl(f"apply -f {tmp_path}/q.bpmn")
    assert '"r": 7' in (await ctl("run workflow/q --wait --timeout 60s")).out
    (tmp_path / "d.dmn").write_text(dmn.file(dmn.decision("d", dmn.literal("8"))))
    assert "keeps" not in (await ctl(f"apply -f {tmp_path}")).err
    assert '"r": 8' in (await ctl("run workflow/q --wait")).out


async def test_a_rerun_reports_a_fix_that_it_does_not_use(ctl: Ctl) -> None:
    await ctl("apply -f -", stdin=HEAD + "  steps: [{name: a, fail: {code: Bad}}]")
    assert "--latest" in (await ctl("run workflow/w --wait", code=1)).err
    assert not (await ctl("workflow rerun 1")).err
    await ctl("apply -f -", stdin=HEAD + "  steps: [{name: a, set: {x: 1}}]")
    assert "stays on version 1; version 2 needs --latest" in (await ctl("workflow rerun 1")).err
    await ctl("wait run/1", code=1)
    await ctl("workflow rerun 1 --latest --wait")


async def test_mistaken_names_get_the_right_hint(ctl: Ctl) -> None:
    assert "hint: use `cloudlessctl workflow pool`" in (await ctl("get pools", code=2)).err
    for flags in ("", "--date 2026-01-31"):
        assert "get workflows" in (await ctl(f"run workflow/missing {flags}", code=3)).err
    assert "hint: use `cloudlessctl task list`" in (await ctl("get tasks", code=2)).err


async def test_a_failed_item_is_named_and_a_rerun_forgets_the_exit_steps(ctl: Ctl, client: AsyncClient) -> None:
    spec = """
  steps: [{name: a, pool: db, forEach: {items: [good, bad]}, worker: {type: check}, input: "${{ item }}"}]
  onExit: [{name: tidy, worker: {type: echo}}]
"""
    await ctl("apply -f -", stdin=HEAD + spec)
    said = (await ctl("run workflow/w --wait", code=1)).err
    assert 'failed at a: Bad: item 1 ("bad"): ' in said
    assert "1 of 2 done, 1 failed" in said
    assert "tidy: succeeded" in said
    assert ":exit" not in said + (await ctl("describe run/1")).out + (await ctl("workflow history 1")).out
    await ctl("workflow pool db --slots 0")
    await ctl("workflow rerun 1")
    assert {step.state for step in (await client.runs.get(1)).steps if step.id != "a"} == {"pending"}


async def test_a_signal_reaches_every_run_that_waits_for_it(ctl: Ctl, client: AsyncClient) -> None:
    waits = '<intermediateCatchEvent id="ask"><signalEventDefinition signalRef="s"/></intermediateCatchEvent>'
    start = PROCESS.partition("<userTask")[0].replace("<process", '<signal id="s" name="go"/><process')
    flow = '<sequenceFlow id="f" sourceRef="start" targetRef="ask"/>'
    await ctl("apply -f -", stdin=f"{start}{waits}{flow}</process></definitions>")
    runs = [await client.runs.start("p") for _ in range(2)]
    await ctl("workflow send go --signal --set by=signal")
    assert [(await client.runs.wait(run.id, timeout_s=60)).output for run in runs] == [{"by": "signal"}] * 2


async def test_a_workflow_that_would_lose_only_logs_starts_without_its_bucket(ctl: Ctl, client: AsyncClient) -> None:
    steps = "  steps: [{name: a, job: {containers: [{name: main, image: etl}]}}]\n"
    assert "bucket create data" in (await ctl("apply -f -", stdin=f"{HEAD}{steps}  bucket: data")).err
    await ctl("run workflow/w")
    assert len(await client.runs.list()) == 1


async def test_no_job_runs_without_the_bucket_for_its_files(ctl: Ctl, client: AsyncClient) -> None:
    job = "job: {containers: [{name: main, image: etl, args: [$CLOUDLESS_FILES/x]}]}"
    alone = f"  steps:\n    - {{name: a, {job}, retry: {{maxRetries: 2, delay: 1h}}}}\n"
    assert "set only with spec.bucket" in (await ctl("apply -f -", stdin=HEAD + alone)).err
    await ctl("apply -f -", stdin=f"{HEAD}{alone}    - {{name: b, needs: [a], files: [a], {job}}}\n  bucket: data")
    assert "cloudlessctl bucket create data -n shop" in (await ctl("run workflow/w", code=1)).err
    assert await client.runs.list() == []
    await client.apply(HEAD.replace("{name: w}", "{name: outer}") + "  steps: [{name: a, call: {workflow: w}}]")
    assert "bucket create data" in (await ctl("run workflow/outer --wait --timeout 60s", code=1)).err
    await client.apply("apiVersion: cloudless.dev/v1\nkind: Bucket\nmetadata: {name: data}\nspec: {}")
    await ctl("run workflow/w")


async def ids_of(ctl: Ctl, line: str) -> list[int]:
    return [int(each.removeprefix("run/")) for each in (await ctl(f"{line} -o name")).out.split()]


async def test_a_selection_is_shown_confirmed_and_never_widens(ctl: Ctl, client: AsyncClient) -> None:
    waits = "  steps: [{name: a, wait: {after: 1h}}]"
    for namespace, name in (("shop", "w"), ("shop", "other"), ("elsewhere", "w")):
        await client.apply(HEAD.replace("{name: w}", f"{{name: {name}, namespace: {namespace}}}") + waits)
    ours = [(await client.runs.start("w")).id for _ in range(3)]
    others = [await client.runs.start("other"), await client.runs.start("w", namespace="elsewhere")]
    for wrong in (
        "",
        "''",
        "--workflow ''",
        "--workflow workflow/",
        "--status Running",
        "--workflow w --status ''",
        "--workflow w --status Runing",
        "--workflow w --status Failed",
        "--workflow w --since ''",
        "--workflow w --older-than ''",
        f"run/{ours[0]} --workflow w",
        f"run/{ours[0]} run/x",
    ):
        assert (await ctl(f"workflow cancel --yes {wrong}", code=2)).out == ""
    await ctl("workflow cancel --yes --workflow ww", code=3)
    for nothing in ("--older-than 1h", "--older-than 1000000h", "--status Queued"):
        assert "0 selected" in (await ctl(f"workflow cancel --yes --workflow w {nothing}")).err
    assert await ids_of(ctl, "workflow cancel --workflow w --since 1h --dry-run") == ours
    assert await ids_of(ctl, f"workflow cancel run/{ours[0]} --dry-run") == ours[:1]
    asked = await ctl("workflow cancel --workflow w", code=1, stdin="yes\n")
    assert f"run/{ours[2]}" in asked.err
    assert "add --yes" in asked.err
    assert await ids_of(ctl, "workflow runs w --status Running") == ours[::-1]

    done = await ctl("workflow cancel --workflow w --yes")
    assert done.out.splitlines() == [f"run/{each} cancelled" for each in ours]
    assert [(await client.runs.get(each.id, namespace=each.namespace)).phase for each in others] == ["Running"] * 2
    assert await ids_of(ctl, "workflow rerun --workflow w --dry-run") == []  # only failed runs, by default
    assert await ids_of(ctl, "workflow rerun --workflow w --status cancelled --yes") == ours
    assert await ids_of(ctl, "workflow runs w --status Running") == ours[::-1]


async def test_a_selection_reports_each_run_and_fails_if_one_does(ctl: Ctl, client: AsyncClient) -> None:
    steps = "  steps: [{name: %s, wait: {after: 1h}}]"
    runs = []
    for step in ("a", "b", "a"):
        await client.apply(HEAD + steps % step)
        runs.append((await client.runs.start("w")).id)
    await client.apply(HEAD + steps % "a" + "\n  description: newer")
    current = (await client.runs.start("w")).id
    moved = await ctl("workflow migrate --workflow w --yes -o json", code=1)
    outcomes = [(int(each["id"]), each["outcome"], each["reason"]) for each in json.loads(moved.out)["items"]]
    assert outcomes == [(runs[0], "done", ""), (runs[1], "failed", "DoesNotFit"), (runs[2], "done", "")]
    assert "could not migrate 1 of 3 runs" in moved.err
    named = await ctl(f"workflow cancel run/999 run/{current}", code=1)
    assert (named.out, "error: run/999: " in named.err) == (f"run/{current} cancelled\n", True)

    await client.apply(HEAD + "  steps: [{name: a, worker: {type: check}, input: bad, onError: Incident}]")
    stuck = (await client.runs.start("w")).id
    await ctl(f"wait run/{stuck} --for incident")
    assert await ids_of(ctl, "workflow resolve --workflow w --action skip --yes") == [stuck]
    await client.runs.wait(stuck)


async def test_a_selection_stops_when_the_fabric_is_unreachable(ctl: Ctl) -> None:
    with mock.patch.object(calls, "call", side_effect=Unavailable("no coordinator answers")) as call:
        outcome = await ctl("workflow cancel run/1 run/2 -o json", code=1)
    assert [each["outcome"] for each in json.loads(outcome.out)["items"]] == ["failed", "skipped"]
    assert call.call_count == 1
