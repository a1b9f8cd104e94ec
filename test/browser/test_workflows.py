"""The pages of workflows, runs and tasks, and the API reference."""

from __future__ import annotations

import json
import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import quote
from xml.sax.saxutils import escape

import pytest
from playwright.sync_api import Locator, Page, expect

from cloudless.dev.fabric import LocalFabric
from cloudless.errors import FailedPrecondition
from cloudless.testing.browser.console_browser import violations_in_both_themes
from cloudless.testing.browser.console_fabric import IMAGE, context_file
from cloudless.testing.browser.console_workflows import SHIPPING
from cloudless.testing.network.web_server import Reply, web_server

MARKUP = "<img/src=x/onerror=alert(1)/data-injected><script/data-injected>alert(2)</script>"


class Workflows:
    """Applies workflows in the namespace `default`, and removes them with their runs."""

    def __init__(self, fabric: LocalFabric, directory: Path) -> None:
        self._fabric, self._file = fabric, directory / "workflow.json"
        self._names: list[str] = []

    def _ctl(self, *arguments: str) -> str:
        """For commands that may be repeated."""
        done = self._fabric.wait_for(
            lambda: self._fabric.ctl(*arguments), what=arguments[0], timeout_s=120, retry=(FailedPrecondition,)
        )
        return str(done.stdout)

    def apply(self, name: str, **spec: Any) -> None:
        head = {"apiVersion": "cloudless.dev/v1", "kind": "Workflow", "metadata": {"name": name}}
        self._file.write_text(json.dumps({**head, "spec": spec}))
        self._ctl("apply", "-f", str(self._file))
        self._names.append(name)

    def start(self, name: str, value: Any = None) -> str:
        """The path of the run's page."""
        options = "--input", json.dumps(value), "-o", "name", "--request-timeout", "90s"
        started = self._fabric.ctl("run", f"workflow/{name}", *options)
        return "/runs/default/" + started.stdout.strip().removeprefix("run/")

    def output(self, path: str) -> Any:
        done = self._ctl("wait", f"run/{path.rpartition('/')[2]}", "--timeout", "2m", "-o", "json")
        return json.loads(done)["items"][0]["output"]

    def remove(self) -> None:
        def removed() -> bool:
            """Repeats the cancellations too, because one may have been lost with a leader."""
            for run in self._fabric.get("runs"):
                if run["workflow"] in self._names:
                    self._fabric.ctl("workflow", "cancel", f"run/{run['id']}", check=False)
            for name in self._names:
                self._fabric.ctl("delete", f"workflow/{name}", check=False)
            return not set(self._names) & set(self._ctl("get", "workflows", "-o", "name").replace("/", " ").split())

        self._fabric.wait_for(removed, what="the workflows' deletion", timeout_s=120, retry=(FailedPrecondition,))


@pytest.fixture
def workflows(fabric: LocalFabric, tmp_path: Path) -> Iterator[Workflows]:
    made = Workflows(fabric, tmp_path)
    yield made
    made.remove()


def button(within: Page | Locator, name: str) -> Locator:
    return within.get_by_role("button", name=name, exact=True)


def tab(page: Page, name: str) -> Locator:
    page.get_by_role("tab", name=name).click()
    return page.get_by_role("tabpanel")


def state(page: Page) -> Locator:
    return page.locator(".page-heading .badge")


def alert(page: Page) -> Locator:
    return page.locator(".page").get_by_role("alert")


def accessible(page: Page) -> None:
    assert violations_in_both_themes(page) == []


def shows_as_text(part: Locator, times: int = 1) -> None:
    expect(part).to_contain_text(re.compile(".*".join([re.escape(MARKUP)] * times), re.DOTALL))
    assert part.page.locator("[data-injected], img[src^=x]").count() == 0


def test_a_run_is_started_answered_on_a_phone_and_finishes(visit, fabric, workflows) -> None:
    if not (contexts := context_file(fabric, "tina")).exists():
        fabric.ctl("user", "put", "tina", "--role", "tasks@default", "--out", str(contexts))
    fields = {"amount": {"type": "number", "title": "Amount", "minimum": 1}, "kind": {"enum": ["Hotel", "Meals"]}}
    schema = {"type": "object", "required": ["amount"], "properties": fields}
    workflows.apply(
        "trip",
        inputSchema={"type": "object", "required": ["to"], "properties": {"to": {"type": "string", "title": "City"}}},
        steps=[
            {
                "name": "ask",
                "form": {"title": "Costs in ${{ input.to }}", "candidates": ["user/tina"], "schema": schema},
            },
            {
                "name": "review",
                "needs": ["ask"],
                "input": "${{ steps.ask.output }}",
                "approval": {"title": "Pay for the trip?", "approvers": ["user/tina"]},
            },
        ],
        output={"costs": "${{ steps.ask.output }}", "decision": "${{ steps.review.output }}"},
    )
    run = visit("/workflows/default/trip")
    button(run, "Start a run").click()
    run.get_by_label("City").fill("Turku")
    run.get_by_label("City").press("Enter")
    expect(run.get_by_role("button", name="ask Waiting")).to_be_visible()

    phone = visit("/workloads", user="tina", size="phone")
    expect(phone.get_by_role("link", name="Costs in Turku")).to_be_visible()
    expect(alert(phone)).to_have_count(0)
    accessible(phone)
    phone.get_by_role("link", name="Costs in Turku").click()
    expect(phone.get_by_label("Amount")).to_be_visible()  # the form's script loads after its button
    for verb in ("Claim", "Release", "Submit"):
        button(phone, verb).click()
    expect(alert(phone)).to_have_text("Fill in this field.")
    phone.get_by_label("Amount").fill("0.5")
    button(phone, "Submit").click()
    expect(alert(phone)).to_have_text("Enter 1 or more.")
    accessible(phone)
    phone.get_by_label("Amount").fill("84.5")
    phone.get_by_label("kind").select_option(label="Meals")
    button(phone, "Submit").click()

    run.get_by_role("button", name="review Waiting").press("Enter")
    expect(run.get_by_role("region", name="Step")).to_contain_text("84.5")
    accessible(run)
    phone.get_by_role("link", name="Pay for the trip?").click()
    expect(phone.get_by_role("main")).to_contain_text("Meals")
    phone.get_by_label("Comment").fill("fine")
    button(phone, "Approve").click()
    expect(phone.get_by_text("Nothing is waiting for you")).to_be_visible()
    expect(state(run)).to_have_text("Succeeded")
    assert workflows.output(run.url.partition("?")[0]) == {
        "costs": {"amount": 84.5, "kind": "Meals"},
        "decision": {"approved": True, "by": "user/tina", "comment": "fine"},
    }


@pytest.mark.soak
def test_a_bpmn_diagram_shows_a_token_and_an_incident_that_only_an_operator_resolves(visit, workflows) -> None:
    xml = SHIPPING.replace("Pack the goods", escape(MARKUP)).replace("Use the smallest box", escape(MARKUP))
    workflows.apply("parcel", bpmn={"xml": xml})
    path = workflows.start("parcel", {})

    viewer = visit(path, user="victor")
    expect(viewer.get_by_title("1 incident")).to_be_visible()
    viewer.get_by_role("link", name="Open task").click()
    expect(viewer.get_by_text("This task is for somebody else")).to_be_visible()
    shows_as_text(viewer.get_by_role("heading", level=1))
    expect(viewer.get_by_role("main").get_by_role("button")).to_have_count(0)
    viewer.go_back()
    expect(viewer.get_by_title("1 incident")).to_be_visible()
    expect(viewer.get_by_role("button", name=re.compile("^(Resolve|Cancel run)$"))).to_have_count(0)

    page = visit(path)
    expect(page.locator("[data-container-id=pack] .bpmn-token")).to_have_text("1")
    expect(page.locator("[data-container-id=postage] .bpmn-incident")).to_be_visible()
    expect(page.get_by_title("Powered by bpmn.io")).to_be_visible()
    shows_as_text(page.locator("[data-element-id=pack]"))
    page.locator("[data-element-id=pack]").press("Enter")
    shows_as_text(page.get_by_role("region", name="Step"), times=2)
    accessible(page)
    button(page, "Resolve").click()
    page.get_by_label("Variables to set first").fill('{"weight": 3}')
    button(page.get_by_role("dialog"), "Resolve").click()
    expect(page.locator("[data-container-id=join] .bpmn-token")).to_be_visible()
    expect(page.locator(".bpmn-incident")).to_have_count(0)
    page.get_by_role("link", name="Open task").click()
    button(page, "Mark as done").click()
    assert workflows.output(path) == {"weight": 3, "price": 6}


@pytest.mark.soak
def test_markup_stays_text_and_a_run_is_cancelled_and_rerun(visit, workflows) -> None:
    script = (
        'echo "$TEXT $CLOUDLESS_ATTEMPT"; [ "$CLOUDLESS_ATTEMPT" -gt 1 ] && echo "\\"$TEXT\\"" >"$CLOUDLESS_OUTPUT"'
    )
    container = {"name": "main", "image": IMAGE, "command": ["/bin/sh", "-c", script]}
    container |= {"env": [{"name": "TEXT", "value": MARKUP}], "resources": {"requests": {"cpu": "10m"}}}
    field = {"title": MARKUP, "description": MARKUP, "enum": [MARKUP, "b"], "default": MARKUP}
    form = {"title": MARKUP, "schema": {"type": "object", "description": MARKUP, "properties": {MARKUP: field}}}
    workflows.apply(
        "markup",
        description=MARKUP,
        schedule={"cron": "0 0 29 2 *"},
        steps=[
            {"name": "job", "job": {"containers": [container]}, "retry": {"maxRetries": 1}, "writes": [MARKUP]},
            {"name": "ask", "form": form, "input": {MARKUP: MARKUP}},
            {"name": "broken", "fail": {"code": "Broken", "message": MARKUP}, "onError": "Incident"},
        ],
    )
    path = workflows.start("markup", MARKUP)
    page = visit(path)
    main, step = page.get_by_role("main"), page.get_by_role("region", name="Step")
    shows_as_text(alert(page))
    page.get_by_role("button", name="job Succeeded").click()
    shows_as_text(step.get_by_role("figure", name="output"))
    step.get_by_label("Attempt", exact=True).select_option("1")
    expect(step.get_by_role("log")).to_contain_text(f"{MARKUP} 1")
    expect(tab(page, "Timeline").locator(".timeline-bar.tone-ok")).to_have_count(1)
    accessible(page)
    shows_as_text(tab(page, "Data"))
    shows_as_text(tab(page, "History"))

    page.get_by_role("link", name="Open task").click()
    shows_as_text(main, times=7)
    page.get_by_role("navigation", name="Breadcrumb").get_by_role("link").click()
    shows_as_text(page.get_by_role("list", name="Tasks"))
    for name in ("Incidents", "Lineage", "Workflows"):
        page.get_by_role("navigation", name="Main").get_by_role("link", name="Workflows").click()
        page.get_by_role("navigation", name="Section").get_by_role("link", name=name).click()
        shows_as_text(page.get_by_role("table", name=name.replace("Lineage", "datasets")))
    page.goto(f"/lineage?dataset={quote(MARKUP)}")
    shows_as_text(page.locator(".graph"))

    page.goto("/workflows/default/markup?tab=grid")
    button(page, "Pause schedule").click()
    expect(main).to_contain_text("Paused")
    button(page, "Resume schedule").click()
    expect(button(page, "Pause schedule")).to_be_visible()
    cell = page.get_by_role("link", name=re.compile(rf"broken in run {path.rpartition('/')[2]}: Incident"))
    expect(cell).to_be_visible()
    accessible(page)
    cell.click()
    button(page, "Cancel run").click()
    button(page.get_by_role("dialog"), "Cancel run").click()
    expect(state(page)).to_have_text("Cancelled")
    button(page, "Rerun").click()
    button(page.get_by_role("dialog"), "Rerun").click()
    expect(state(page)).to_have_text("Incident")


@pytest.mark.soak
def test_no_schema_hangs_a_form(visit, workflows) -> None:
    doubling = {f"d{n}": {"properties": {side: {"$ref": f"#/$defs/d{n + 1}"} for side in "ab"}} for n in range(40)}
    tree = {"type": "object", "properties": {"child": {"$ref": "#/$defs/tree"}}}
    awkward = {
        "$defs": {"tree": tree},
        "type": "object",
        "properties": {
            "many": {"type": "array", "minItems": 10**9, "items": {"type": "string"}},
            "slow": {"type": "string", "pattern": "^(a+)+$"},
            "tree": {"$ref": "#/$defs/tree"},
            "gift": {"type": "boolean"},
            "size": {"oneOf": [{"const": 1, "title": "Small"}, {"const": 2, "title": "Large"}]},
            "colours": {"type": "array", "uniqueItems": True, "items": {"enum": ["red", "blue"]}},
        },
        "if": {"required": ["gift"], "properties": {"gift": {"const": True}}},
        "then": {"properties": {"greeting": {"type": "string"}}},
    }
    workflows.apply("awkward", inputSchema=awkward, steps=[{"name": "a", "end": {}}], output="${{ input }}")
    huge = {"$defs": {**doubling, "d40": {"type": "string"}}, "$ref": "#/$defs/d0"}
    workflows.apply("huge", inputSchema=huge, steps=[{"name": "a", "end": {}}], output="${{ input }}")

    page = visit("/workflows/default/awkward")
    button(page, "Start a run").click()
    page.get_by_label("slow").fill("a" * 60 + "!")
    expect(page.get_by_label("greeting")).to_have_count(0)
    page.get_by_label("gift").check()
    page.get_by_label("greeting").fill("hello")
    button(page, "Start").click()
    expect(alert(page)).to_contain_text("does not have the expected form")
    page.get_by_label("slow").clear()
    page.get_by_label("child").fill('{"child": {"leaf": [1]}}')
    page.get_by_role("checkbox", name="blue").check()
    button(page, "Start").click()
    expect(state(page)).to_have_text("Succeeded")
    nested = {"child": {"child": {"leaf": [1]}}}
    assert workflows.output(page.url) == {"gift": True, "greeting": "hello", "tree": nested, "colours": ["blue"]}

    page.goto("/workflows/default/huge")
    button(page, "Start a run").click()
    page.get_by_role("dialog").get_by_label("Input").fill('{"a": {}}')
    button(page, "Start").click()
    expect(state(page)).to_have_text("Succeeded")
    assert workflows.output(page.url) == {"a": {}}


@pytest.mark.soak
def test_the_api_reference_shows_an_operation_by_its_url(visit) -> None:
    page = visit("/docs?q=executions+resolve&operation=ResolveIncident", user="victor")
    expect(page.get_by_role("main")).to_contain_text("/v1/executions/{id}/resolve")
    page.get_by_text("WorkflowRun", exact=True).click()
    expect(page.get_by_text("Queued, Running, Succeeded, Failed or Cancelled")).to_be_visible()
    accessible(page)


def test_a_batch_shows_its_command_and_devices_and_names_failed_and_running_inputs_as_text(visit, fabric, tmp_path):
    command = "case {} in *bad) exit 3;; *slow) sleep 300;; esac"
    started = subprocess.run(
        [
            fabric.programs / "cloudlessctl",
            "map",
            "--detach",
            "--retries",
            "0",
            "-j",
            "3",
            "--image",
            IMAGE,
            "--",
            command,
        ],
        input=f"good\n{MARKUP}bad\n{MARKUP}slow\n",
        env=os.environ | {"CLOUDLESS_CONFIG": str(fabric.context_file)},
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=True,
    )
    name = re.findall(r"map-[0-9a-f]+", started.stderr)[0]
    try:
        page = visit("/workflows")
        page.get_by_role("link", name=name).click()
        expect(page.get_by_role("figure", name="command")).to_have_text(command)
        failed = page.get_by_role("table", name="failed inputs")
        shows_as_text(failed)
        expect(failed).to_contain_text("it exited with status 3")
        expect(page.get_by_role("table", name="running items")).to_contain_text(f"{MARKUP}slow")
        expect(
            page.get_by_role("table", name="devices").get_by_role("row").nth(1).get_by_role("cell").nth(1)
        ).to_have_text("1")
        accessible(page)
    finally:
        fabric.ctl("map", "--cancel", name)
        fabric.ctl("delete", "workflow", name)
    expect(page.get_by_text("The fabric has no such batch")).to_be_visible()


def test_an_approver_without_an_account_answers_once_by_link(visits, fabric, workflows) -> None:
    approval = {"title": "Pay ${{ input }}?", "answerByLink": True, "notify": [{"channel": "outside"}]}
    step = {"name": "review", "approval": approval, "input": {"to": "${{ input }}", "amount": 120}, "timeout": "24h"}
    with web_server() as web:
        web.routes["/hook"] = lambda _: Reply(200)
        fabric.ctl("notify", "add", "outside", f"{web.url}/hook", "--severity", "none", "--workflows", "default")
        try:
            workflows.apply("invoice", steps=[step], output="${{ steps.review.output }}")
            run = workflows.start("invoice", MARKUP)
            link = fabric.wait_for(lambda: web.requests, what="the message")[0].json["link"]
        finally:
            fabric.ctl("notify", "remove", "outside")
    preview, page = (visits.page(link.partition("/approval")[0], size="phone") for _ in range(2))
    for each in (preview, page):
        each.goto(link)
        shows_as_text(each.get_by_role("main"), times=2)
    accessible(page)
    page.get_by_label("Comment").fill("fine")
    button(page, "Approve").click()
    expect(page.get_by_role("heading", name="Approved")).to_be_visible()
    button(preview, "Reject").click()
    expect(preview.get_by_role("alert")).to_contain_text("link does not work")
    assert workflows.output(run) == {"approved": True, "by": "link", "comment": "fine"}
    page.reload()
    expect(page.get_by_role("alert")).to_contain_text("link does not work")


def test_selected_runs_are_migrated_cancelled_and_retried(visit, fabric, workflows) -> None:
    ids = []
    for step in ("a", "b", "a"):
        workflows.apply("many", steps=[{"name": step, "wait": {"after": "1h"}}])
        ids.append(workflows.start("many").rpartition("/")[2])
    page = visit("/runs?q=many")
    dialog = page.get_by_role("dialog")

    def perform(action: str) -> Locator:
        button(page, action).click()
        button(dialog, action).click()
        expect(button(dialog, "Done")).to_be_visible()
        return dialog.get_by_role("definition")

    expect(page.get_by_label("Select many")).to_have_count(3)
    page.get_by_label("Select all listed runs").check()  # the fabric has other runs, which the filter hides
    expect(button(page, "Retry 0 runs")).to_be_disabled()
    accessible(page)
    expect(perform("Migrate 3 runs")).to_have_text(["On version 3", re.compile("Failed: .*not fit"), "On version 3"])
    expect(dialog.get_by_role("alert")).to_have_text("Could not migrate 1 of 3")
    button(dialog, "Done").click()
    page.get_by_label(f"Select many #{ids[0]}", exact=True).uncheck()
    expect(perform("Cancel 2 runs")).to_have_text(["Cancelled"] * 2)
    button(dialog, "Done").click()
    phases = lambda: [run["phase"] for run in fabric.get("runs") if run["workflow"] == "many"]  # noqa: E731
    assert phases() == ["Cancelled", "Cancelled", "Running"]
    expect(perform("Retry 2 runs")).to_have_text(["Retried"] * 2)
    assert phases() == ["Running"] * 3


def test_a_dataset_shows_the_history_of_its_checks_and_its_freshness(visit, fabric, workflows) -> None:
    checks = [{"name": "some", "cel": "output.rows > 0"}, {"name": "usual", "cel": "output.rows > 9", "warn": True}]
    load = {"name": "load", "set": {"rows": "${{ input }}"}, "writes": ["s3://lake/visits"], "checks": checks}
    workflows.apply("visits", steps=[load], freshness={"s3://lake/visits": "1s"})
    workflows.start("visits", 20)
    fabric.wait_for(lambda: "stale" in fabric.ctl("lineage", "s3://lake/visits").stdout.lower(), what="staleness")
    for rows in (0, 5):
        workflows.start("visits", rows)
    page = visit("/lineage?dataset=s3://lake/visits")
    rows = page.get_by_role("table", name="writes and quality checks").locator("tbody tr")
    expected = ("Warned.*warned: usual; passed: some.*Stale", "Check failed.*failed: some.*Stale", "Passed(?!.*Stale)")
    expect(rows).to_have_text([re.compile(each) for each in expected])
    expect(page.get_by_role("figure", name="Freshness")).to_contain_text("Stale after 1s")
    accessible(page)
