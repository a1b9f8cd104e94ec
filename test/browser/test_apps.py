"""The everyday jobs with an app, each in at most five steps from the home page."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from pathlib import Path

import pytest
from playwright.sync_api import Locator, Page, expect

from cloudless.dev.fabric import LocalFabric
from cloudless.errors import FailedPrecondition
from cloudless.testing.browser.console_browser import axe_violations, overflows
from cloudless.testing.browser.console_fabric import IMAGE

Visit = Callable[..., Page]
MARKUP = "<img src=x onerror=alert(1)>"

COMPOSE = f"""\
services:
  web:
    image: {IMAGE}
    entrypoint: [/bin/sh, -c, 'echo "$$GREETING"; [ $$MODE = good ] || {{ echo "no mode $$MODE" >&2; exit 3; }};
      exec sleep 999999']
    env_file: .env
    restart: always
    stop_grace_period: 1s
  db:
    image: {IMAGE}
    entrypoint: [/bin/sh, -c, 'echo "has $$(cat /data/note)"; exec sleep 999999']
    volumes: [./data:/data]
    stop_grace_period: 1s
"""
ENV = f"GREETING='{MARKUP}'\nMODE=good\n"


def button(within: Page | Locator, name: str) -> Locator:
    return within.get_by_role("button", name=name, exact=True)


def drop(target: Locator, path: Path) -> None:
    """As from a file manager: a page cannot make up a dropped directory."""
    box, session = target.bounding_box(), target.page.context.new_cdp_session(target.page)
    assert box is not None
    data = {"items": [], "files": [str(path)], "dragOperationsMask": 1}
    for step in ("dragEnter", "dragOver", "drop"):
        session.send("Input.dispatchDragEvent", {"type": step, "x": box["x"] + 50, "y": box["y"] + 50, "data": data})


def from_home(page: Page, *steps: Callable[[], object]) -> None:
    """A step is one click, or one entry in a field."""
    assert len(steps) <= 5
    page.evaluate("history.pushState(null, '', '/')")
    for step in steps:
        step()


@pytest.mark.soak
def test_the_everyday_jobs_take_at_most_five_steps(fabric: LocalFabric, visit: Visit, tmp_path: Path) -> None:
    files = {"compose.yaml": COMPOSE, ".env": ENV.replace("\n", "\r\n"), "data/note": "first", ".git/HEAD": "main"}
    for name, text in files.items():
        (path := tmp_path / "notes" / name).parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    page = visit("/", user="olga")
    try:
        do_the_jobs(fabric, page, tmp_path / "notes")
    finally:
        fabric.ctl("app", "delete", "notes", "--volumes", check=False)
        for name in re.findall(r"volumesnapshot/notes-\S+", fabric.ctl("get", "volumesnapshots", "-o", "name").stdout):
            fabric.ctl("delete", name, check=False)


def do_the_jobs(fabric: LocalFabric, page: Page, directory: Path) -> None:
    main, dialog = page.get_by_role("main"), page.get_by_role("dialog")
    app = page.get_by_role("list", name="Apps").get_by_role("link", name="notes", exact=True).click
    state, variables = page.locator(".page-heading .badge"), page.get_by_label("Variables")

    def tab(name: str) -> Callable[[], None]:
        return page.get_by_role("tab", name=name).click

    def in_db(script: str) -> str:
        def run() -> str:
            return fabric.ctl("exec", "notes-db", "--", "/bin/sh", "-c", script).stdout

        return str(fabric.wait_for(run, what="an answer of db", retry=(FailedPrecondition,)))

    from_home(
        page,
        main.get_by_role("link", name="New app").first.click,
        lambda: drop(page.get_by_label("Source"), directory),
        button(page, "Show plan").click,
        button(page, "Apply").click,
    )
    expect(state).to_have_text("Running")
    assert in_db("cat /data/note") == "first"

    def change() -> None:
        """The values are hidden, so the entry begins with the click that shows them."""
        expect(variables).to_have_value("GREETING=••••••\nMODE=••••••\n")
        button(page, "Show values and edit").click()
        variables.fill(ENV.replace("good", "bad"))

    def review() -> None:
        page.go_back()
        page.go_forward()
        button(page, "Show values and edit").click()
        expect(variables).to_have_value(ENV.replace("good", "bad"))
        button(page, "Show plan").click()
        change = page.get_by_role("figure", name="Changes of .env")
        expect(change.locator("del, ins")).to_have_text(["-MODE=good", "+MODE=bad"])
        expect(page.get_by_role("table", name="resources").locator("tbody tr")).to_have_text([re.compile("^notes-web")])
        assert not axe_violations(page)

    from_home(
        page,
        app,
        tab("Source"),
        change,
        review,
        button(page, "Apply").click,
    )
    expect(page.get_by_role("tab", name="Overview")).to_have_attribute("aria-selected", "true")
    fabric.ctl("app", "export", "notes", str(directory.with_name("exported")))
    assert (directory.with_name("exported") / "source/.env").read_bytes().endswith(b"\r\nMODE=bad\r\n")

    page.keyboard.press("Control+k")
    dialog.get_by_role("combobox").fill("notes")
    expect(dialog.get_by_role("option").first).to_contain_text("App")
    expect(dialog.get_by_role("status")).not_to_contain_text("Searching")
    expect(dialog).not_to_contain_text("app.notes.")
    page.keyboard.press("Escape")

    from_home(page, app)
    crash = page.get_by_role("alert").filter(has_text="web is failing")
    expect(crash).to_contain_text("exited with status 3")
    expect(crash).to_contain_text("no mode bad")
    expect(page.get_by_role("table", name="events")).to_contain_text("web exited: restarted on")
    tab("Logs")()
    log = page.get_by_role("log")
    expect(log).to_contain_text(re.compile(r"\d\d:\d\d:\d\d db-\S+ │ has first"))
    expect(log).to_contain_text(MARKUP)
    assert page.locator("main img").count() == 0
    page.get_by_label("Search lines").fill("NO MODE")
    expect(log).not_to_contain_text("has first")
    expect(log).to_contain_text("no mode bad")

    from_home(page, app, tab("Usage"))
    expect(page.get_by_label("Period")).to_have_value("1h")
    expect(page.get_by_role("figure", name="Memory")).to_contain_text(re.compile(r"notes-web.*\d [KM]iB"))

    def confirm_rollback() -> None:
        expect(dialog.locator("del, ins")).to_have_text(["-MODE=••••••", "+MODE=••••••"])
        button(dialog, "Show values").click()
        expect(dialog.locator("del, ins")).to_have_text(["-MODE=bad", "+MODE=good"])
        button(dialog, "Roll back").click()

    from_home(page, app, tab("Revisions"), button(page, "Roll back to 1").click, confirm_rollback)
    expect(page.get_by_role("list", name="Revisions")).to_contain_text("rollback to 1")
    expect(state).to_have_text("Running")

    (volume,) = fabric.get("volumes", "-l", "cloudless.dev/app=notes")
    volume["spec"]["snapshots"] = {"maxPause": "5m"}  # a busy machine may exceed the default
    fabric.ctl("apply", "-f", "-", stdin=json.dumps(volume))
    tab("Volumes")()
    button(page, "Take snapshot").click()
    dialog.get_by_label("Name").fill("notes-good")
    button(dialog, "Take snapshot").click()
    expect(button(page, "Restore notes-good")).to_be_visible()
    in_db("echo second | tee /data/note")
    from_home(page, app, tab("Volumes"), button(page, "Restore notes-good").click, button(dialog, "Restore").click)
    expect(dialog).to_have_count(0)
    expect(page.get_by_role("row").filter(has_text="before-restore")).to_contain_text("Ready")
    fabric.wait_for(lambda: in_db("cat /data/note") == "first", what="the restored file")

    in_db("echo third | tee /data/note")

    def good_points() -> list[str]:
        points = json.loads(fabric.ctl("app", "restore-points", "notes", "-o", "json").stdout)["items"]
        return [each["id"] for each in points if each["volumes"][0]["snapshot"] == "notes-good"]

    good = fabric.wait_for(good_points, what="a restore point")[-1]
    choose = button(page, f"Restore point {good}").click
    from_home(page, app, tab("Restore points"), choose, button(dialog, "Restore").click)
    fabric.wait_for(lambda: in_db("cat /data/note") == "first", what="the file of the restore point")
    expect(page.get_by_text(f"chose restore point {good}")).to_be_visible(timeout=120_000)
    assert not axe_violations(page)

    page.set_viewport_size({"width": 390, "height": 844})
    assert not overflows(page)
    button(page, "Stop").click()
    button(dialog, "Stop").click()
    expect(state).to_have_text("Stopped")
    button(page, "Start").click()
    expect(state).not_to_have_text("Stopped")
    button(page, "More actions").click()
    page.get_by_role("menuitem", name="Delete").click()
    expect(dialog.locator("dl > div").filter(has_text="Kept")).to_contain_text("volume/notes-data")
    dialog.get_by_label("Also destroy its volumes").check()
    expect(button(dialog, "Delete")).to_be_disabled()
    dialog.get_by_label("To confirm").fill("notes")
    button(dialog, "Delete").click()
    expect(page).to_have_url(re.compile("/$"))
    assert fabric.ctl("get", "app", "notes", check=False).returncode != 0


@pytest.mark.soak
def test_a_git_url_names_the_app_and_may_have_no_password(fabric: LocalFabric, visit: Visit) -> None:
    page = visit("/deploy?tab=git", user="olga")
    page.get_by_label("Repository").and_(page.locator("input")).fill("https://user:secret@127.0.0.1/team/Blog.git")
    expect(page.get_by_label("Name", exact=True)).to_have_value("blog")
    button(page, "Deploy").click()
    expect(page.get_by_role("alert")).to_contain_text("it has a password")
    assert fabric.ctl("get", "app", "blog", check=False).returncode != 0
