"""The pages of workloads, replicas, services and ingresses, and deploying from the browser."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest
from playwright.sync_api import Locator, Page, expect

from cloudless.dev.fabric import LocalFabric
from cloudless.errors import FailedPrecondition
from cloudless.testing.browser.console_browser import axe_violations, overflows
from cloudless.testing.browser.console_fabric import IMAGE

Visit = Callable[..., Page]
MARKUP = "<img src=x onerror=alert(1)><script>alert(2)</script>"

COMPOSE = f"""\
name: guestbook
services:
  guestbook:
    image: {IMAGE}
    entrypoint: [/bin/sh, -c, 'echo "hello $$GREETING"; exec sleep 999999']
    environment: {{GREETING: "${{WHO}}"}}
    mem_swappiness: 3
    stop_grace_period: 1s
    deploy: {{replicas: COUNT}}
"""
DROP = """([element, text]) => {
  const dataTransfer = new DataTransfer();
  dataTransfer.items.add(new File([text], "compose.yaml"));
  element.dispatchEvent(new DragEvent("drop", {dataTransfer, bubbles: true, cancelable: true}));
}"""


def button(within: Page | Locator, name: str) -> Locator:
    return within.get_by_role("button", name=name, exact=True)


def open_tab(page: Page, name: str) -> None:
    page.get_by_role("tab", name=name).click()


def confirm(page: Page, action: str) -> None:
    button(page.get_by_role("dialog"), action).click()
    expect(page.get_by_role("dialog")).to_have_count(0)


def connect(page: Page) -> None:
    """Again if it fails, as it does while a stalled node has no session."""
    connected = page.get_by_text("Connected. Shift+Tab")
    for _ in range(30):
        button(page, "Connect").click()
        expect(connected.or_(page.get_by_text("Not connected.", exact=True))).to_be_visible()
        if connected.count():
            return
        page.wait_for_timeout(2000)
    raise AssertionError(page.get_by_role("alert").inner_text())


def go(page: Page, path: str) -> None:
    """As a link does, which costs far less than loading the page again."""
    page.evaluate("(path) => history.pushState(null, '', path)", path)


def rows(page: Page, table: str) -> Locator:
    return page.get_by_role("table", name=table).locator("tbody tr")


def expect_as_text(within: Locator) -> None:
    expect(within).to_contain_text(MARKUP)
    assert within.page.locator("main img, main script").count() == 0


@contextmanager
def removed_afterwards(fabric: LocalFabric, *resources: str) -> Iterator[None]:
    try:
        yield
    finally:
        for resource in resources:
            fabric.ctl("delete", *resource.split("/"), check=False)


def apply(fabric: LocalFabric, kind: str, name: str, spec: dict[str, Any], **metadata: Any) -> None:
    manifest = {"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": {"name": name, **metadata}, "spec": spec}
    fabric.wait_for(
        lambda: fabric.ctl("apply", "-f", "-", stdin=json.dumps(manifest)), what=name, retry=(FailedPrecondition,)
    )


@pytest.mark.soak
def test_a_compose_file_is_deployed_and_then_operated(fabric: LocalFabric, visit: Visit) -> None:
    page = visit("/workloads", user="olga")
    page.get_by_role("link", name="Deploy").click()
    manifest = page.get_by_label("Source")
    page.get_by_label("Variables").fill("WHO=world")

    manifest.fill(COMPOSE.replace("COUNT", json.dumps(MARKUP)))
    button(page, "Show plan").click()
    expect_as_text(page.get_by_role("alert"))
    expect(button(page, "Apply")).to_have_count(0)
    button(page, "compose.yaml:9").click()
    assert "replicas" in manifest.evaluate("(area) => area.value.slice(area.selectionStart, area.selectionEnd)")

    page.evaluate(DROP, [manifest.element_handle(), COMPOSE.replace("COUNT", "1")])
    expect(manifest).to_have_value(COMPOSE.replace("COUNT", "1"))
    button(page, "Show plan").click()
    expect(rows(page, "resources").filter(has_text="Workload")).to_contain_text("Create")
    expect(rows(page, "changes").filter(has_text="guestbook")).to_contain_text("Starts")
    expect(page.get_by_role("listitem").filter(has_text="mem_swappiness")).to_contain_text("compose.yaml:7")
    assert not axe_violations(page)
    assert fabric.ctl("get", "app", "guestbook", check=False).returncode != 0

    with removed_afterwards(fabric, "app/guestbook"):
        button(page, "Apply").click()
        expect(rows(page, "services")).to_contain_text("Available")
        rows(page, "services").get_by_role("link").click()
        expect(page.get_by_role("tab", name="Terminal")).to_be_visible()
        open_tab(page, "Logs")
        expect(page.get_by_role("log")).to_contain_text("│ hello world")

        open_tab(page, "Terminal")
        connect(page)
        page.keyboard.insert_text(f"echo $GREETING-$((6*7)) '{MARKUP}'")
        page.keyboard.press("Enter")
        expect(page.locator(".xterm-rows")).to_contain_text("world-42")
        expect_as_text(page.locator(".xterm-rows"))
        assert not axe_violations(page)
        page.keyboard.type("exit 3\n")
        expect(page.get_by_text("The command exited with status 3.")).to_be_visible()

        open_tab(page, "Replicas")
        button(page, "Scale").click()
        page.get_by_role("spinbutton").fill("0")
        page.keyboard.press("Enter")
        expect(page.get_by_text("Scaled to 0", exact=True)).to_be_visible()
        button(page, "Restart").click()
        confirm(page, "Restart")
        open_tab(page, "Revisions")
        expect(rows(page, "revisions").first).to_contain_text("2 current")
        button(page, "More actions").click()
        page.get_by_role("menuitem", name="Delete").click()
        confirm(page, "Delete")
        expect(page.get_by_role("link", name="web", exact=True)).to_be_visible()
        expect(page.get_by_role("link", name="guestbook")).to_have_count(0)


def test_logs_are_bounded_and_users_text_stays_text(fabric: LocalFabric, visit: Visit) -> None:
    hostile = r'printf "%s\n\033[31mred\033[0m \033]0;title\007shown\rhidden\n" "$TEXT"'
    flood = "until [ -e /dev/shm/go ]; do sleep 0.2; done; seq 20000"
    containers = [
        {"name": name, "image": IMAGE, "command": ["/bin/sh", "-c", f"{script}; exec sleep 999999"]}
        | {"env": [{"name": "TEXT", "value": MARKUP}]}
        for name, script in (("first", hostile), ("second", f"echo waiting; {flood}"))
    ]
    spec = {"containers": containers, "termination": {"gracePeriod": "1s"}, "disruption": {"offlineGrace": "10m"}}
    with removed_afterwards(fabric, "workload/noisy"):
        apply(fabric, "Workload", "noisy", spec, annotations={"cloudless.dev/change-cause": MARKUP})
        page = visit("/workloads/default/noisy?tab=logs")
        log = page.get_by_role("log")
        expect_as_text(log)
        expect(log).to_contain_text("/first │ red shown\u240dhidden")

        replica = re.findall(r"noisy-\w+", log.inner_text())[0]
        go(page, f"/replicas/default/{replica}?tab=logs")
        page.get_by_label("Container").select_option("second")
        expect(log).to_have_text("waiting")
        button(page, "Pause").click()
        fabric.wait_for(
            lambda: fabric.ctl("exec", replica, "-c", "second", "--", "/bin/sh", "-c", "echo > /dev/shm/go"),
            what="the flood to start",
            retry=(FailedPrecondition,),
        )
        expect(log).to_have_text("waiting")
        button(page, "Follow").click()
        expect(log.locator("span").last).to_contain_text("20000")
        assert (log.text_content() or "").split() == [str(number) for number in range(15_001, 20_001)]

        go(page, "/workloads/default/noisy?tab=revisions")
        expect_as_text(rows(page, "revisions"))
        open_tab(page, "Details")
        button(page, "Show values").first.click()
        expect_as_text(page.locator("dd .tags").last)
        expect_as_text(page.get_by_role("figure", name="environment of first"))


@pytest.mark.soak
def test_a_failed_start_is_explained_as_text_and_can_be_undone(fabric: LocalFabric, visit: Visit) -> None:
    def spec(program: str, replicas: int) -> dict[str, Any]:
        return {"replicas": replicas, "containers": [{"name": "main", "image": IMAGE, "command": [program]}]}

    with removed_afterwards(fabric, "workload/broken"):
        apply(fabric, "Workload", "broken", spec("/bin/sh", 0))
        apply(fabric, "Workload", "broken", spec(MARKUP, 1))
        page = visit("/workloads/default/broken?tab=events")
        expect_as_text(page.get_by_role("table", name="events"))
        open_tab(page, "Revisions")
        button(page, "Return to revision 1").click()
        confirm(page, "Undo")
        expect(rows(page, "revisions").first).to_contain_text("undone to 1")


@pytest.mark.soak
def test_revisions_and_a_plan_show_a_changed_variable(fabric: LocalFabric, visit: Visit) -> None:
    page = visit("/workloads/default/api?tab=revisions")
    expect(rows(page, "revisions").first).to_contain_text("env[RELEASE]: 1.4 → 1.5")
    go(page, "/deploy")
    page.get_by_label("Source").fill(
        fabric.ctl("get", "workload", "api", "-o", "yaml").stdout.replace('"1.5"', '"1.6"')
    )
    button(page, "Show plan").click()
    changed = page.get_by_role("figure", name="Changes of workload/api").locator("del, ins")
    expect(changed).to_contain_text(["value: ••••••"] * 2)
    button(page, "Show values").click()
    expect(changed).to_contain_text(['"1.5"', '"1.6"'])


@pytest.mark.soak
def test_placement_shows_the_scores_and_what_would_fit(fabric: LocalFabric, visit: Visit) -> None:
    page = visit("/workloads/default/transcode")
    expect(page.get_by_role("listitem").filter(has_text="lower the memory request").first).to_be_visible()

    go(page, "/workloads/default/db")
    rows(page, "replicas").get_by_role("link", name=re.compile("^db-")).click()
    expect(page.get_by_role("tab", name="Overview")).to_be_visible()
    open_tab(page, "Placement")
    chosen = page.locator(".score-row").filter(has_text="Chosen")
    expect(chosen).to_contain_text("nas")
    terms = re.findall(r"(-?\d\.\d{3}) \(", chosen.get_by_role("img").get_attribute("aria-label") or "")
    assert len(terms) >= 5
    assert abs(sum(map(float, terms)) - float(chosen.locator(".score-total").inner_text())) < 0.005


def test_an_ingress_links_only_to_its_own_hosts(fabric: LocalFabric, visit: Visit) -> None:
    rules = [
        {"host": "shop.example.com", "path": "/javascript:alert(1)", "service": "web"},
        {"host": "*.example.com", "service": "web"},
    ]
    with removed_afterwards(fabric, "ingress/links"):
        apply(fabric, "Ingress", "links", {"rules": rules})
        pages = {
            "/ingresses": "Ingresses",
            "/ingresses/default/links": "shop.example.com/javascript:alert(1)",  # the name only while it loads
            "/workloads/default/web?tab=details": "web",
        }
        page = visit("/ingresses")
        for path, title in pages.items():
            go(page, path)
            expect(page.get_by_role("heading", level=1)).to_have_text(title)
            expect(page.get_by_text("*.example.com", exact=True).first).to_be_visible()
            link = page.locator("main a[target=_blank][href*='example.com']")
            expect(link).to_have_attribute("href", re.compile(r"^https?://shop\.example\.com(:\d+)?/javascript:alert"))


def controls(page: Page, names: str) -> Locator:
    main, name = page.get_by_role("main"), re.compile(f"^({names})")
    buttons = main.get_by_role("button", name=name)
    return buttons.or_(main.get_by_role("link", name=name)).or_(main.get_by_role("tab", name=name))


@pytest.mark.soak
def test_a_viewer_gets_no_button_that_writes(visit: Visit) -> None:
    pages = {
        "/workloads": ("Deploy", "transcode"),
        "/workloads/default/api?tab=revisions": (
            "Scale|Restart|More actions|Promote|Return to|Logs|Terminal",
            "current",
        ),
        "/volumes/default/db-data": ("Take snapshot|Delete", "before-upgrade"),
        "/buckets/default/photos": ("Upload|Download|Delete", "You may not see the objects"),
    }
    operator, viewer = visit("/workloads", user="olga"), visit("/workloads", user="victor")
    expect(viewer.get_by_role("link", name="Nodes")).to_be_visible()  # its permissions have arrived
    for path, (writes, loaded) in pages.items():
        go(operator, path)
        for word in writes.split("|"):
            expect(controls(operator, word).first).to_be_visible()
        go(viewer, path)
        expect(viewer.get_by_text(loaded).first).to_be_visible()
        assert controls(viewer, writes).count() == 0, path


PAGES = {
    "/workloads": "transcode",
    "/workloads/default/transcode": "It would fit if you",
    "/workloads/default/api?tab=logs": "GET /orders/",
    "/workloads/default/web?tab=placement": "Chosen",
    "/workloads/default/db?tab=details": "db-data",
    "/replicas": "Pending",
    "/services/default/web": "web.default.svc",
    "/deploy": "No plan yet",
    "/volumes/default/db-data": "before-upgrade",
    "/backups": "Control plane",
    "/buckets": "photos",
    "/buckets/default/photos": "README.txt",
}


@pytest.mark.soak
def test_pages_are_accessible_in_both_themes_and_fit_a_phone(visit: Visit) -> None:
    found = {}
    for size, theme in (("desktop", "light"), ("phone", "dark")):
        page = visit("/snapshots", size=size, theme=theme)
        expect(page.get_by_text("before-upgrade")).to_be_visible()
        for path, text in PAGES.items():
            go(page, path)
            expect(page.get_by_role("main").get_by_text(text).filter(visible=True).first).to_be_visible()
            found[path, theme] = axe_violations(page) + (["wider than the window"] if overflows(page) else [])
    assert not {where: what for where, what in found.items() if what}
