"""Runs, human tasks and workers through the HTTP routes of a coordinator in this process."""

from __future__ import annotations

import asyncio
import dataclasses
import hashlib
import json

import pytest
from prometheus_client import REGISTRY

from cloudless.coordinator.access.api_tokens.state import ApiToken, CreateApiToken
from cloudless.coordinator.workflows.api import listing, retention
from cloudless.coordinator.workflows.api.state import DeleteRuns
from cloudless.coordinator.workflows.api.telemetry import Telemetry
from cloudless.coordinator.workflows.runs import engine as engines
from cloudless.coordinator.workflows.runs import tables
from cloudless.core.model import Role, RoleBinding
from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.waiting import eventually
from cloudless.testing.workflow.workflow_api import manifest, workflow_api
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.payloads import masking

CHAIN = """
    steps:
      - {name: a, worker: {type: t, headers: {h: v}}, input: "${{ input }}", retry: {maxRetries: 1, delay: 1ms}}
      - {name: b, needs: [a], worker: {type: t}, input: "${{ steps.a.output }}"}
"""
ONE = "steps: [{name: a, worker: {type: t}}]"
REVIEW = """
    steps:
      - name: ask
        form: {title: Size, candidates: [user/bob, group/ops], schema: {type: object, required: [n]}}
      - {name: review, needs: [ask], approval: {approvers: [user/alice]}}
"""


@pytest.fixture
async def c(tmp_path):
    async with running_coordinator(tmp_path, listen__http="127.0.0.1:0") as coordinator:
        yield coordinator


@pytest.fixture
async def api(c):
    async with workflow_api(c) as client:
        yield client


def engine_in(c):
    return engines._ENGINES[c.hub]


async def rows(c):
    def count(view):
        return {table.name: len(list(view.scan(table))) for table in (tables.RUNS, tables.STATES, tables.HISTORY)}

    return await c.store.tables.read(count)


async def audit_records(c, api, action):
    found = await eventually(
        lambda: api.ok("GET", "/v1/audit?all_namespaces=true&page_size=1000"),
        lambda found: any(record["action"] == action for record in found["records"]),
        what=f"{action} in the audit log",
        poll_s=0.1,
    )
    return found["records"]


async def test_workflows_are_created_validated_replaced_and_deleted(api):
    text = manifest("w", CHAIN)
    assert (await api.ok("POST", "/v1/workflows/validate?dry_run=false", text))["changed"] == "created"
    assert (await api.ask("GET", "/v1/workflows/w")).status == 404
    bad = await api.ask("POST", "/v1/workflows/w/validate", text.replace("needs: [a]", "needs: [z]"))
    assert bad.refusal == (400, "BadManifest")
    assert "body:8" in bad.text
    await api.ok("POST", "/v1/workflows", text)
    assert (await api.ask("POST", "/v1/workflows", manifest("w", ONE))).status == 409
    assert (await api.ask("PUT", "/v1/workflows/other", text)).refusal == (400, "Contradiction")
    stored = (await api.ok("GET", "/v1/workflows/w"))["workflow"]
    assert stored["spec"]["steps"][0]["input"] == "${{ input }}"
    again = await api.ok("PUT", "/v1/workflows/w", {"metadata": stored["metadata"], "spec": stored["spec"]})
    assert again["changed"] == "unchanged"
    await api.ok("DELETE", "/v1/workflows/w")
    assert (await api.ask("POST", "/v1/executions", {"workflow": "w"})).refusal == (404, "WorkflowNotFound")


async def test_a_worker_takes_a_run_to_its_end_and_its_repeats_get_the_same_answers(c, api):
    def finished():
        labels = {"namespace": "default", "workflow": "chain", "phase": "Succeeded"}
        return REGISTRY.get_sample_value("cloudless_workflow_runs_finished_total", labels) or 0

    await api.apply("chain", CHAIN)
    before = finished()
    started = await api.ask("POST", "/v1/executions", {"workflow": "chain", "input": {"n": 1}})
    assert started.status == 202
    run = f"/v1/executions/{started.json['run']['id']}"
    watches = [asyncio.create_task(api.ask("GET", f"{run}:watch?outcome_only={only}")) for only in ("false", "true")]
    assert await api.states(run) == {"a": "queued", "b": "pending"}

    first = await api.task("t", worker="w1")
    assert (first["input"], first["headers"], first["retries"]) == ({"n": 1}, {"h": "v"}, "1")
    renewed = await api.ok("POST", "/v1/tasks:renew", {"id": first["id"], "leaseMs": 900_000})
    assert int(renewed["leaseUntilMs"]) > int(first["leaseUntilMs"])
    for _ in range(2):
        await api.ok("POST", "/v1/tasks:fail", {"id": first["id"], "message": "broken"})
    second = await api.task("t")
    assert (second["id"]["attempt"], second["id"]["key"]) == ("2", first["id"]["key"])
    assert (await api.ask("POST", "/v1/tasks:renew", {"id": first["id"]})).refusal == (400, "AttemptEnded")
    of_another_run = second["id"] | {"key": "before-the-restore/a/1"}
    assert (await api.ask("POST", "/v1/tasks:complete", {"id": of_another_run})).refusal == (404, "TaskNotFound")

    index = c.store.snapshot.index
    done = await api.ok(
        "POST", "/v1/tasks:complete", {"id": second["id"], "output": [2], "next": {"type": "t", "leaseMs": 600_000}}
    )
    (last,) = done["tasks"]
    assert (last["step"], last["input"]) == ("b", [2])
    assert c.store.snapshot.index > index
    for _ in range(2):
        assert await api.ok("POST", "/v1/tasks:complete", {"id": last["id"], "output": 3}) == {
            "tasks": [],
            "rejection": "",
        }
    await api.ok("POST", "/v1/tasks:complete", {"id": second["id"], "output": "late"})
    for late in (first["id"], of_another_run):
        assert (await api.ask("POST", "/v1/tasks:complete", {"id": late})).refusal == (404, "TaskNotFound")

    shown = await api.run(run)
    assert (shown["phase"], shown["input"], shown["output"]) == ("Succeeded", {"n": 1}, 3)
    assert [(s["id"], s["state"], s["attempt"], s["needs"]) for s in shown["steps"]] == [
        ("a", "succeeded", "2", []),
        ("b", "succeeded", "1", ["a"]),
    ]
    progress, outcome = [(await watch).text.splitlines() for watch in watches]
    assert json.loads(progress[-1])["run"] == shown
    assert [json.loads(line)["run"] for line in outcome] == [shown | {"steps": []}]
    context = await api.ok("GET", f"{run}/context")
    assert context["steps"]["a"] == {"state": "succeeded", "output": [2], "error": None}
    records, token = [], ""
    while page := await api.ok("GET", f"{run}/history?page_size=5&page_token={token}"):
        records += page["records"]
        if not (token := page["nextPageToken"]):
            break
    assert [int(each["sequence"]) for each in records] == list(range(1, int(shown["sequence"]) + 1))
    (failed,) = [each for each in records if each["type"] == "attempt.failed"]
    assert (failed["detail"]["holder"], failed["detail"]["error"]["message"]) == ("w1", "broken")
    assert finished() == before + 1


async def test_a_start_happens_once_for_a_key_and_for_a_request_id(c, api):
    await api.apply("w", ONE)

    async def ids(body, **headers):
        answers = await asyncio.gather(
            *(api.ok("POST", "/v1/executions", {"workflow": "w", **body}, **headers) for _ in range(6))
        )
        return {each["run"]["id"] for each in answers}, sum(each["created"] for each in answers)

    assert await ids({"key": "k"}) == ({"1"}, 1)
    assert await ids({}, Idempotency_Key="k") == ({"1"}, 0)
    assert await ids({}, cloudless_request_id="r") == ({"2"}, 6)
    assert len((await ids({}))[0]) == 6
    await api.work("t")
    assert await ids({"key": "k"}) == ({"1"}, 0)
    await api.ok("DELETE", "/v1/executions/1")
    assert await ids({"key": "k"}) == ({"9"}, 1)
    assert (await api.ask("DELETE", "/v1/executions/9")).refusal == (400, "RunNotFinished")


async def test_lists_filter_page_and_keep_to_the_callers_namespaces(c, api):
    for namespace in ("default", "other"):
        await api.apply("w", ONE, namespace)
        for number in range(3):
            await api.start("w", namespace=namespace, key=f"k{number}")
    await api.ok("POST", "/v1/executions/2/cancel")

    async def listed(client, query):
        found, token = [], ""
        while True:
            page = await client.ok("GET", f"/v1/executions?page_size=2&page_token={token}&{query}")
            found += [int(run["id"]) for run in page["runs"]]
            if not (token := page["nextPageToken"]):
                return found

    assert await listed(api, "all_namespaces=true") == [6, 5, 4, 3, 2, 1]
    assert await listed(api, "oldest_first=true") == [1, 2, 3]
    assert await listed(api, "phases=running") == [3, 1]
    assert await listed(api, "phases=Cancelled&phases=Failed") == [2]
    assert await listed(api, "namespace=other&workflow=w&key=k1") == [5]
    assert await listed(api, "workflow=x") == []
    assert (await api.ok("GET", "/v1/executions?count=true&page_size=1"))["total"] == "3"
    assert (await api.ask("GET", "/v1/executions?page_token=x")).refusal == (400, "BadPageToken")
    assert (await api.ask("GET", "/v1/executions?phases=done")).refusal == (400, "BadValue")
    async with workflow_api(c, await c.user("olga", (Role.OPERATOR, "other"))) as olga:
        assert await listed(olga, "all_namespaces=true") == [6, 5, 4]
        for run in (1, 2):  # one is live, and one is finished
            for verb, tail in (
                ("GET", ""),
                ("GET", "/history"),
                ("GET", "/context"),
                ("POST", "/rerun"),
                ("POST", "/cancel"),
                ("DELETE", ""),
            ):
                answer = await olga.ask(verb, f"/v1/executions/{run}{tail}?namespace=other")
                assert answer.refusal == (404, "RunNotFound"), tail


async def test_an_operator_repairs_moves_cancels_and_reruns(c, api):
    await api.apply(
        "w",
        """
        onError: Incident
        steps:
          - {name: a, worker: {type: t}, input: "${{ vars.x }}", next: [b]}
          - {name: b, worker: {type: t}, next: [c]}
          - {name: c, worker: {type: t}}
        """,
    )
    run = await api.start("w")
    (incident,) = (await api.ok("GET", "/v1/incidents"))["incidents"]
    assert (incident["step"], incident["error"]["code"]) == ("a", "ExpressionFailed")
    assert (await api.ok("GET", "/v1/executions"))["runs"][0]["incidents"] == "1"
    Telemetry(engine_in(c)).measure()
    assert REGISTRY.get_sample_value("cloudless_workflow_incidents", {"namespace": "default"}) == 1
    await api.ok("POST", f"{run}/variables", {"variables": {"x": 5}})
    for _ in range(2):
        assert (await api.ok("POST", f"{run}/resolve", Idempotency_Key="1"))["resolved"] == "1"
    assert (await api.ask("POST", f"{run}/resolve")).refusal == (400, "NoIncident")
    assert (await api.work("t"))["input"] == 5
    for _ in range(2):
        await api.ok("POST", f"{run}/move", {"cancelSteps": ["b"], "startSteps": ["c"]}, Idempotency_Key="2")
    assert await api.states(run) == {"a": "succeeded", "b": "cancelled", "c": "queued"}
    assert len((await api.run(run))["tokens"]) == 1
    for _ in range(2):
        assert (await api.ok("POST", f"{run}/cancel", {"reason": "enough"}))["run"]["phase"] == "Cancelled"
    assert (await api.ask("POST", f"{run}/variables", {"variables": {}})).refusal == (400, "RunFinished")
    await api.apply("w", ONE)  # the run stays on its version
    for _ in range(2):
        assert (await api.ok("POST", f"{run}/rerun", {"steps": ["b"]}, Idempotency_Key="3"))["run"][
            "phase"
        ] == "Running"
    assert [(await api.work("t"))["step"] for _ in range(2)] == ["b", "c"]
    assert await api.states(run) == dict.fromkeys("abc", "succeeded")
    records = await audit_records(c, api, "RerunWorkflowRun")
    assert {("StartWorkflowRun", "workflow/w"), ("MoveWorkflowRun", "run/1")} <= {
        (r["action"], r["resource"]) for r in records
    }
    assert not [record for record in records if record["action"] in ("PollTasks", "CompleteTask")]


async def test_only_assignees_answer_a_task_and_the_responder_is_recorded(c, api):
    await api.apply("w", REVIEW)
    run = await api.start("w")
    viewer = (RoleBinding(Role.VIEWER, "default"),)
    login = ApiToken("0a", "oidc/carol", "", viewer, hashlib.sha256(b"secret").hexdigest(), groups=("ops",))
    await c.store.propose(CreateApiToken(login, 3_600_000), actor="anonymous")
    async with (
        workflow_api(c, await c.user("alice", (Role.VIEWER, "default"))) as alice,
        workflow_api(c, await c.user("bob", (Role.OPERATOR, "default"))) as bob,
        workflow_api(c, token="clt_0a_secret") as carol,
    ):
        (task,) = (await carol.ok("GET", "/v1/tasks?mine=true"))["tasks"]
        assert (task["title"], task["type"]) == ("Size", "form")
        assert (await alice.ok("GET", "/v1/tasks?mine=true"))["tasks"] == []
        assert (await alice.ok("GET", f"{run}/task"))["task"]["schema"]["required"] == ["n"]
        for client in (alice, api):
            assert (await client.ask("POST", f"{run}/resume", {"output": {"n": 1}})).refusal == (403, "NotYourTask")
        as_worker = {"id": {"runId": task["runId"], "token": task["token"]}}
        for verb in ("complete", "fail", "renew"):
            assert (await bob.ask("POST", f"/v1/tasks:{verb}", as_worker)).refusal == (400, "NotATask")

        async def rights(client):
            shown = (await client.ok("GET", f"{run}/task"))["task"]
            return shown["mayComplete"], shown["mayRelease"]

        assert [await rights(each) for each in (carol, alice)] == [(True, False), (False, False)]
        assert (await bob.ok("POST", f"{run}/claim"))["task"]["assignee"] == "user/bob"
        assert [await rights(each) for each in (bob, carol, api)] == [(True, True), (False, False), (False, True)]
        for verb in ("claim", "release", "resume"):
            assert (await carol.ask("POST", f"{run}/{verb}")).refusal == (400, "TaskClaimed")
        await bob.ok("POST", f"{run}/release")
        assert (await carol.ask("POST", f"{run}/resume", {"output": {}})).refusal == (400, "InvalidOutput")
        assert (await carol.ask("POST", f"{run}/resume", {"key": "x"})).refusal == (404, "TaskNotFound")
        assert (await carol.ask("POST", f"{run}/decide", {"approved": True})).refusal == (400, "NotAnApproval")
        for _ in range(2):
            answer = await carol.ok(
                "POST", f"{run}/resume", {"key": task["key"], "output": {"n": 1}}, Idempotency_Key="1"
            )
            assert answer == {"step": "ask", "phase": "Running"}
        assert (await bob.ask("POST", "/v1/tasks:complete", as_worker)).refusal == (404, "TaskNotFound")

        assert (await bob.ask("POST", f"{run}/decide", {"approved": True})).refusal == (403, "NotYourTask")
        assert (await api.ask("POST", f"{run}/claim", {"force": True})).refusal == (400, "NotAnApprover")
        forged = {"output": {"approved": True, "by": "user/bob"}}
        assert (await alice.ask("POST", f"{run}/resume", forged)).refusal == (400, "InvalidOutput")
        assert (await alice.ask("POST", f"{run}/decide")).refusal == (400, "FieldRequired")
        await alice.ok("POST", f"{run}/decide", {"approved": False, "comment": "no"})
    assert (await api.run(run))["output"] == {"approved": False, "by": "user/alice", "comment": "no"}


async def test_masked_values_reach_only_those_who_do_the_work(c, api, capfd):
    await api.apply(
        "w",
        """
        mask: [email]
        steps:
          - {name: a, worker: {type: t}, input: "${{ input }}"}
          - {name: ask, needs: [a], form: {title: "Write to ${{ input.to.email }}", assignee: user/bob}}
          - {name: b, needs: [ask], worker: {type: t}}
        """,
    )
    email = "zoe@example.org"
    run = await api.start("w", {"to": {"email": email, "city": "Oslo"}}, key="order-17")
    steps = (await api.ok("GET", "/v1/workflows/w/versions/1"))["version"]["steps"]
    assert [(each["id"], each["needs"]) for each in steps] == [("a", []), ("ask", ["a"]), ("b", ["ask"])]
    (token,) = (await api.run(run))["tokens"]
    given = (await api.ok("GET", f"{run}/context?token={token['id']}"))["taskInput"]
    assert given == {"to": {"email": "***", "city": "Oslo"}}
    assert (await api.work("t", {"text": f"Dear {email}"}))["input"]["to"]["email"] == email
    async with workflow_api(c, await c.user("bob", (Role.VIEWER, "default"))) as bob:
        assert (await bob.ok("GET", f"{run}/task"))["task"]["title"] == f"Write to {email}"
        assert (await api.ok("GET", f"{run}/task"))["task"]["title"] == "Write to ***"
        await bob.ok("POST", f"{run}/resume", {"output": {}, "comment": email})
    await api.ok("POST", "/v1/tasks:fail", {"id": (await api.task("t"))["id"], "message": f"{email} bounced"})
    shown = await api.run(run)
    assert (shown["input"], shown["error"]["message"]) == ({"to": {"email": "***", "city": "Oslo"}}, "*** bounced")
    audit = json.dumps(await audit_records(c, api, "CompleteHumanTask"))
    assert "order-17" not in audit
    seen = [(await api.ok("GET", path)) for path in (run, f"{run}/history", f"{run}/context", "/v1/events")]
    assert "workflow.run_failed" in json.dumps(seen[-1])
    assert email not in json.dumps(seen) + audit + "".join(capfd.readouterr())


async def test_a_page_of_tasks_reads_a_masked_run_once_and_only_so_many_runs(api, monkeypatch):
    form = '{title: "To ${{ item.email }}", assignee: user/bob}'
    await api.apply("w", f'mask: [email]\nsteps: [{{name: a, forEach: {{items: "${{{{ input }}}}"}}, form: {form}}}]')
    for _ in range(2):
        await api.start("w", [{"email": f"u{number}@example.org"} for number in range(3)])
    compiled, any_of = [], masking._any_of
    monkeypatch.setattr(masking, "_any_of", lambda values: compiled.append(values) or any_of(values))
    assert [task["title"] for task in (await api.ok("GET", "/v1/tasks"))["tasks"]] == ["To ***"] * 6
    assert len(compiled) == 2

    monkeypatch.setattr(listing, "MASKED_BYTES_MAX", 1)
    first = await api.ok("GET", "/v1/tasks")
    second = await api.ok("GET", f"/v1/tasks?page_token={first['nextPageToken']}")
    assert [[task["runId"] for task in page["tasks"]] for page in (first, second)] == [["1"] * 3, ["2"] * 3]
    assert not second["nextPageToken"]


async def test_run_cannot_start_at_a_step_ordered_by_needs(api):
    """A step that needs it and another would never start, and the run would succeed without that step."""
    await api.apply("w", CHAIN)
    assert (await api.ask("POST", "/v1/executions", {"workflow": "w", "at": ["b"]})).refusal == (400, "NotMovable")
    await api.apply("w", "steps: [{name: a, worker: {type: t}, next: [b]}, {name: b, worker: {type: t}}]")
    assert await api.states(await api.start("w", at=["b"])) == {"a": "pending", "b": "queued"}


async def test_requests_over_a_limit_are_refused_with_the_cause(c, api, monkeypatch):
    await api.apply("w", "steps: [{name: a, worker: {type: t}, outputSchema: {type: string}}]")
    large, deep = "x" * limits.VALUE_BYTES_MAX, json.loads("[" * 65 + "]" * 65)
    for fields, reason in (
        ({"input": large}, "ValueTooLarge"),
        ({"input": deep}, "ValueTooDeep"),
        ({"input": float("nan")}, "InvalidJson"),
        ({"key": "k" * 257}, "BadValue"),
        ({"dateMs": 2**62}, "BadValue"),
        ({"at": [""]}, "StepNotFound"),
        ({"version": 1}, "VersionNotCurrent"),
        ({"inputJson": "1"}, "BadValue"),
    ):
        assert (await api.ask("POST", "/v1/executions", {"workflow": "w", **fields})).refusal == (400, reason)
    assert (await api.ask("POST", "/v1/workflows", manifest("big", ONE) + "#" * 2**20)).status == 413
    run = await api.start("w")
    for number in range(4):
        await api.ok("POST", f"{run}/variables", {"variables": {f"v{number}": large[:250_000]}})
    over = await api.ask("POST", f"{run}/variables", {"variables": {"v": large[:250_000]}})
    assert over.refusal == (429, "VariablesTooLarge")
    monkeypatch.setattr(limits, "LIVE_RUNS_MAX", 1)
    full = await api.ask("POST", "/v1/executions", {"workflow": "w"})
    assert (full.refusal, full.headers["Retry-After"]) == ((429, "TooManyRuns"), "1")
    task = await api.task("t")
    assert (await api.ask("POST", "/v1/tasks:complete", {"id": task["id"], "output": large})).refusal == (
        400,
        "ValueTooLarge",
    )
    for _ in range(2):
        answer = await api.ok("POST", "/v1/tasks:complete", {"id": task["id"], "output": 1})
        assert answer["rejection"].startswith("InvalidOutput")
    assert (await api.ask("POST", "/v1/executions", {"workflow": "w"})).status == 202


async def test_retention_deletes_what_has_expired_and_spares_a_rerun(c, api, monkeypatch):
    monkeypatch.setattr(retention, "HISTORY_ROWS_MAX", 4)
    monkeypatch.setattr(retention, "UNUSED_VERSION_MS", 0)
    await api.apply("w", ONE)
    runs = [await api.start("w") for _ in range(3)]
    for _ in runs:
        await api.work("t")
    await api.apply("w", CHAIN)
    sweeper, later_ms = retention.Retention(engine_in(c)), c.store.now_ms() + limits.RETENTION_MS + 1
    assert not await sweeper.sweep()

    # A deletion that was decided before a rerun began, or before it ended again, has no effect.
    read_index = c.store.snapshot.index
    (chosen,) = await c.store.tables.read(lambda view: retention.expired_runs(view, later_ms))
    stale = DeleteRuns(read_index, (dataclasses.replace(chosen, history_below=0),))
    await api.ok("POST", f"{runs[0]}/rerun", {"steps": ["a"]})
    assert (await c.store.propose(stale, actor="test")).changed == "-"
    await api.work("t")
    assert (await c.store.propose(stale, actor="test")).changed == "-"

    async def sweep_all():
        with monkeypatch.context() as patch:
            patch.setattr(sweeper, "_now_ms", lambda: c.store.now_ms() + limits.RETENTION_MS + 1)
            for _ in range(50):
                if not await sweeper.sweep():
                    return [
                        each["generation"] for each in (await api.ok("GET", "/v1/workflows/w/versions"))["versions"]
                    ]
        raise AssertionError("the sweep does not end")

    await api.ok("POST", f"{runs[1]}/rerun", {"steps": ["a"]})
    assert await sweep_all() == ["2", "1"]
    assert [(await api.ask("GET", run)).status for run in runs] == [404, 200, 404]
    assert (await api.ask("POST", f"{runs[0]}/rerun")).refusal == (404, "RunNotFound")
    await api.work("t")
    assert await sweep_all() == ["2"]
    assert set((await rows(c)).values()) == {0}


async def test_each_attempt_has_a_span_in_the_trace_of_its_start(c, api, monkeypatch):
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import SimpleSpanProcessor
    from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

    from cloudless.coordinator.rpc.interceptors import observation
    from cloudless.coordinator.workflows.api import telemetry
    from cloudless.observe import tracing

    provider, exporter = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    for module in (telemetry, observation):
        monkeypatch.setattr(module, "tracer", provider.get_tracer("test"))
    monkeypatch.setattr(tracing, "_on", True)
    await api.apply("w", CHAIN)
    await api.ok("POST", "/v1/executions", {"workflow": "w"}, traceparent=f"00-{7:032x}-{9:016x}-01")
    task = await api.task("t")
    assert task["traceparent"].startswith(f"00-{7:032x}-")
    await api.ok("POST", "/v1/tasks:fail", {"id": task["id"], "message": "private"})
    await api.work("t")
    await api.work("t")

    def attempts():
        spans = [span for span in exporter.get_finished_spans() if span.name == "workflow.attempt"]
        return spans if len(spans) >= 3 else None

    spans = await eventually(attempts, what="three spans")
    assert [(s.attributes["step"], s.attributes["attempt"], s.status.is_ok) for s in spans] == [
        ("a", 1, False),
        ("a", 2, True),
        ("b", 1, True),
    ]
    assert {span.context.trace_id for span in spans} == {7}
    assert not [span for span in exporter.get_finished_spans() if "private" in span.to_json()]
