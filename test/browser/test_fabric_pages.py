"""The console's fabric and administration pages, and the layout that all pages share."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from playwright.sync_api import Locator, Page, Route, expect

from cloudless.dev.fabric import LocalFabric
from cloudless.errors import FailedPrecondition
from cloudless.testing.browser.console_browser import (
    SIZES,
    TIMEOUT_MS,
    fake_watch,
    overflows,
    violations_in_both_themes,
)
from cloudless.testing.browser.console_fabric import IMAGE

Visit = Callable[..., Page]
MOVABLE = ("pi", "laptop")
MARKUP = '<img src=x onerror="window.ran=1"><script>window.ran=1</script>'
TENANT = f"""
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: tenant}}
spec:
  containers: [{{name: main, image: "{IMAGE}", resources: {{requests: {{cpu: 10m, memory: 16Mi}}}}}}]
  placement: {{nodeSelector: {{drill: drain}}}}
  termination: {{gracePeriod: 1s}}
"""


def ctl(fabric: LocalFabric, *arguments: str, stdin: str | None = None) -> Any:
    """For commands that may be repeated."""
    what = " ".join(arguments)
    return fabric.wait_for(
        lambda: fabric.ctl(*arguments, stdin=stdin), what=what, timeout_s=120, retry=(FailedPrecondition,)
    )


def go(page: Page, path: str) -> None:
    """Navigates as a link does, without loading the application again."""
    page.evaluate("(path) => history.pushState(null, '', path)", path)


def row(page: Page, text: str) -> Locator:
    return page.get_by_role("row").filter(has_text=text)


def button(within: Page | Locator, name: str) -> Locator:
    return within.get_by_role("button", name=name, exact=True)


@pytest.fixture
def tenant(fabric: LocalFabric) -> Iterator[None]:
    """One replica that may run on either of MOVABLE."""
    for node in MOVABLE:
        ctl(fabric, "label", "node", node, "drill=drain")
    ctl(fabric, "apply", "-f", "-", "--wait", "--timeout", "3m", stdin=TENANT)
    yield
    ctl(fabric, "uncordon", *MOVABLE)
    fabric.ctl("delete", "workload", "tenant", check=False)
    for node in MOVABLE:
        fabric.ctl("label", "node", node, "drill-", check=False)


@pytest.mark.usefixtures("tenant")
@pytest.mark.soak
def test_a_drain_shows_its_forecast_first_and_then_moves_the_replicas(fabric: LocalFabric, visit: Visit) -> None:
    def hosts() -> set[str]:
        return {each.get("nodeId", "") for each in fabric.get("replicas") if each["workload"] == "tenant"}

    def only_host() -> str:
        return found.pop() if len(found := hosts()) == 1 else ""

    source = fabric.wait_for(only_host, what="the replica's node", retry=(FailedPrecondition,))
    (target,) = set(MOVABLE) - {source}
    page = visit(f"/nodes/{target}")
    dialog, header = page.get_by_role("dialog"), page.locator(".page-header")

    button(page, "Cordon").click()
    button(dialog, "Cordon").click()
    expect(header).to_contain_text("Cordoned")
    go(page, f"/nodes/{source}")
    expect(header).to_contain_text(source)
    button(page, "Drain").click()
    expect(dialog).to_contain_text("default/tenant: 0 of 1 placed")
    assert not violations_in_both_themes(page)
    button(dialog, "Cancel").click()
    assert "Draining" not in ctl(fabric, "get", "node", source).stdout

    ctl(fabric, "uncordon", target)
    button(page, "Drain").click()
    expect(dialog.get_by_role("listitem").filter(has_text="tenant")).to_contain_text(re.compile(f"Move.*{target}"))
    button(dialog, "Drain").click()
    expect(header).to_contain_text("Drained", timeout=240_000)
    fabric.wait_for(lambda: hosts() == {target}, what="the move", retry=(FailedPrecondition,))

    button(page, "Uncordon").click()
    expect(header).to_contain_text("Ready")


@pytest.mark.soak
def test_a_device_gets_a_command_and_a_qr_code_whose_token_can_be_revoked(visit: Visit) -> None:
    page = visit("/tokens?tab=join")
    dialog = page.get_by_role("dialog")
    button(page, "Add device").click()
    dialog.get_by_label("Node name").fill("Not a name")
    page.keyboard.press("Enter")
    expect(dialog.get_by_role("alert")).to_contain_text("is not a valid name")

    dialog.get_by_label("Node name").fill("attic")
    page.keyboard.press("Enter")
    expect(dialog.get_by_role("figure", name="join command")).to_contain_text("attic")
    expect(dialog.get_by_alt_text("QR code")).not_to_have_js_property("naturalWidth", 0)
    dialog.get_by_label("System").select_option("Windows")
    expect(dialog.get_by_role("figure", name="join command")).to_contain_text("curl.exe")
    button(dialog, "Done").click()

    active = row(page, "attic").filter(has_text="Active")
    active.get_by_role("button").click()
    page.get_by_role("menuitem", name="Revoke").click()
    button(dialog, "Revoke").click()
    expect(row(page, "attic").first).to_contain_text("Revoked")


@pytest.mark.soak
def test_a_viewer_is_offered_no_action(visit: Visit) -> None:
    page = visit("/nodes/pi?tab=details", user="victor")
    navigation = page.get_by_role("navigation", name="Main")
    expect(navigation.get_by_role("link", name="Nodes")).to_be_visible()  # so the permissions have arrived
    expect(page.get_by_role("link", name="Paths")).to_be_visible()
    expect(page.get_by_role("main").get_by_role("button")).to_have_count(0)
    navigation.get_by_role("link", name="Administration").click()
    pages = page.get_by_role("navigation", name="Section").get_by_role("link")
    expect(pages).to_have_text(["Tokens", "Private access", "Policies", "Quotas"])

    go(page, "/users")
    expect(page.get_by_role("alert")).to_contain_text("You do not have access")


@pytest.mark.soak
def test_a_list_works_by_keyboard_and_keeps_its_state_in_the_url(visit: Visit) -> None:
    page = visit("/nodes?ns=home&sort=-Name")
    links = page.get_by_role("table").get_by_role("link")
    expect(links).to_have_text(["pi", "nas", "laptop"])
    expect(row(page, "laptop")).to_contain_text(re.compile("Laptop.*64%"))
    page.keyboard.press("Tab")
    expect(page.get_by_role("link", name="Skip to content")).to_be_focused()

    page.get_by_label("Filter nodes").press_sequentially("home/ p")
    expect(links).to_have_text(["pi", "laptop"])
    expect(page).to_have_url(re.compile(r"q=home%2F\+p"))
    links.first.press("ArrowDown")
    page.keyboard.press("Enter")
    expect(page).to_have_url(re.compile(r"/nodes/laptop\?ns=home$"))


@pytest.mark.soak
def test_the_map_probes_one_page_of_a_large_fabric(visit: Visit) -> None:
    """The nodes and their paths are made up: one machine has neither NATs nor 5,000 agents."""
    nodes = [
        {"node": {"id": f"n{number}", "state": "NODE_STATE_READY", "network": {"endpoints": [f"n{number}:1"]}}}
        for number in range(5000)
    ]
    paths = {"n1": {"kind": "relayed", "relay": "n7:1"}, "n2": {"kind": "punched"}, "n3": None}
    probed = set()

    def serve_path(route: Route) -> None:
        probed.add(target := route.request.url.rpartition("=")[2])
        route.fulfill(json={"path": paths.get(target, {"kind": "direct"})})

    page = visit("/policies")
    messages = [*({"node": node, "revision": "0"} for node in nodes), {"synced": True, "revision": "1"}]
    fake_watch(page, "nodes", lambda _: [{"messages": messages}])
    page.route("**/v1/nodes/*/path?*", serve_path)
    page.goto("/network")
    kinds = ["Relayed", "Direct via NAT", "No path", *["Direct"] * 9]
    expect(page.get_by_role("table").locator(".badge")).to_have_text(kinds)
    expect(row(page, "Relayed")).to_contain_text("Through n7")
    assert probed == {f"n{number}" for number in range(1, 13)}
    expect(page.locator(".map .edge-relayed")).to_have_count(1)


@pytest.mark.soak
def test_a_list_resumes_its_watch_and_starts_over_if_the_revision_is_compacted(visit: Visit) -> None:
    def state(revision: str, *names: str) -> dict[str, Any]:
        nodes = [{"node": {"node": {"id": name}}, "revision": "0"} for name in names]
        return {"messages": [*nodes, {"synced": True, "revision": revision}]}

    def failure(code: str) -> dict[str, Any]:
        return {"end": True, "error": {"code": code}}

    script = [
        [state("5", "a", "b"), {"messages": [{"deletedId": "a", "revision": "6"}]}, failure("unavailable")],
        [failure("compacted")],
        [{"messages": state("9", "half")["messages"][:1]}, failure("unavailable")],
        [state("9", "c", "d"), {"messages": [{"deletedId": "d", "revision": "10"}]}],
    ]
    asked = []

    def replies(url: str) -> list[dict[str, Any]]:
        asked.append(url.rpartition("fromRevision=")[2])
        return script[min(len(asked), len(script)) - 1]

    page = visit("/policies")
    fake_watch(page, "nodes", replies)
    page.goto("/nodes")
    expect(page.get_by_role("table").get_by_role("link")).to_have_text(["c"])
    assert asked[:4] == ["0", "6", "0", "0"]
    expect(page.get_by_text("Disconnected.")).to_have_count(0)


def assert_markup_is_text(page: Page, *, times: int) -> None:
    expect(page.get_by_role("main")).to_contain_text(re.compile(".*".join([re.escape(MARKUP)] * times), re.DOTALL))
    assert page.locator("#root img[src=x], #root script").count() == 0
    assert page.evaluate("window.ran") is None


def test_markup_that_users_store_stays_text(fabric: LocalFabric, visit: Visit) -> None:
    rule = {"name": "tags", "effect": "audit", "message": MARKUP, "images": {"tags": [MARKUP.replace(" ", "")]}}
    spec = {"description": MARKUP, "match": {"namespaces": ["unused"]}, "rules": [rule]}
    policy = {"apiVersion": "cloudless.dev/v1", "kind": "Policy", "metadata": {"name": "markup"}, "spec": spec}
    ctl(fabric, "apply", "-f", "-", stdin=json.dumps(policy))
    page = visit("/policies")
    dialog = page.get_by_role("dialog")
    assert_markup_is_text(page, times=1)
    page.get_by_role("link", name="markup").click()
    assert_markup_is_text(page, times=2)
    button(page, "Delete").click()
    button(dialog, "Delete").click()
    expect(row(page, "no-latest")).to_be_visible()
    expect(row(page, "markup")).to_have_count(0)

    go(page, "/tokens")
    button(page, "Create token").click()
    dialog.get_by_label("Description").fill(MARKUP)
    button(dialog, "Create").click()
    button(dialog, "Done").click()
    assert_markup_is_text(page, times=1)
    row(page, MARKUP).get_by_role("button").click()
    page.get_by_role("menuitem", name="Revoke").click()
    button(dialog, "Revoke").click()
    expect(row(page, MARKUP)).to_have_count(0)


def with_markup(tree: Any) -> Any:
    """Replaces every string that is not a number or an enum's value."""
    if isinstance(tree, dict):
        return {key: value if key == "nextPageToken" else with_markup(value) for key, value in tree.items()}
    if isinstance(tree, list):
        return [with_markup(item) for item in tree]
    return tree + MARKUP if isinstance(tree, str) and not re.fullmatch(r"-?\d+|[A-Z]+(_[A-Z]+)+", tree) else tree


@pytest.mark.soak
def test_markup_in_any_field_of_a_response_stays_text(visit: Visit) -> None:
    """Validation keeps markup out of most fields, but the pages must not rely on that."""

    def rewrite(route: Route) -> None:
        response = route.fetch(timeout=TIMEOUT_MS)
        route.fulfill(response=response, json=with_markup(response.json()) if response.ok else response.json())

    page = visit("/policies")
    page.route(re.compile(r"/v1/(status|problems|nodes/nas$|nodes:simulate|people|tokens|secrets|audit)"), rewrite)
    for path, text in {
        "/problems": "transcode",
        "/nodes": "Coordinators",
        "/users": "olga",
        "/tokens?tab=join": "Join tokens",
        "/secrets": "password",
        "/audit?action=PutSecret": "secret/db",
        "/nodes/nas?tab=details": "cellar",
    }.items():
        go(page, path)
        expect(page.get_by_role("main")).to_contain_text(text)
        assert_markup_is_text(page, times=3)
    page.unroute_all(behavior="ignoreErrors")


@pytest.mark.soak
def test_problems_are_listed_with_their_next_step(visit: Visit) -> None:
    page = visit("/problems")
    problems = page.locator(".problem")
    expect(problems.filter(has_text="Backup")).to_contain_text("cloudlessctl backup save-fabric FILE")
    problems.get_by_role("link", name="default/transcode").click()
    expect(page).to_have_url(re.compile("/workloads/default/transcode"))


PAGES = {
    "/": "Workloads without an app",
    "/problems": "default/transcode",
    "/nodes": "home/cellar",
    "/nodes/laptop?tab=details": "Owner's terms",
    "/network": re.compile("Round trip|No paths to show"),  # the overlay needs a network interface
    "/events?events-q=enrolled": "total",
    "/users": "victor",
    "/tokens?tab=join": "Admits",
    "/policies": "no-latest",
    "/policies/no-latest": "images.tags",
    "/quotas": re.compile(r"bucket-storage: [1-9].* of 10Gi"),
    "/secrets": "password",
    "/audit?action=PutUser": "user/olga",
}


@pytest.mark.soak
def test_the_pages_are_accessible_in_both_themes_and_fit_a_phone(visit: Visit) -> None:
    page = visit("/")
    desktop, phone = ({"width": width, "height": height} for width, height in (SIZES["desktop"], SIZES["phone"]))
    problems = []
    for path, text in PAGES.items():
        go(page, path)
        page.set_viewport_size(desktop)
        expect(page.get_by_role("main")).to_contain_text(text)
        problems += violations_in_both_themes(page)
        page.set_viewport_size(phone)
        if overflows(page):
            problems.append(f"{path} is wider than a phone")
    assert not problems

    button(page, "Open navigation").click()
    page.get_by_role("dialog").get_by_role("link", name="Nodes").click()
    expect(page.get_by_role("heading", name="Nodes")).to_be_visible()
    expect(page.get_by_role("dialog")).to_have_count(0)
