"""The console's home, its guide, the navigation, the search, notifications, and the charts and upgrades of nodes."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, Locator, Page, expect

from cloudless.backups.control_plane.recovery_key import RecoveryKey
from cloudless.ctl.app import App
from cloudless.ctl.commands.upgrade.upload import upload
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.testing.browser.console_browser import Logins, Visits, fake_watch, overflows, violations_in_both_themes
from cloudless.testing.fabric import running_fabric
from cloudless.testing.network.web_server import Reply, web_server
from cloudless.testing.releases import new_key, tiny_release

Visit = Callable[..., Page]
MARKUP = "<img src=x onerror=alert(1)>"
COMPOSE = """
name: app
services:
  web:
    image: cloudless.local/web:demo
    volumes: [data:/data]
    labels: {traefik.http.routers.web.rule: "Host(`HOST.internal`)"}
    expose: [8080]
volumes: {data: {}}
"""


def button(within: Page | Locator, name: str) -> Locator:
    return within.get_by_role("button", name=name, exact=True)


def links(page: Page, navigation: str = "Main") -> Locator:
    return page.get_by_role("navigation", name=navigation).get_by_role("link")


def step(page: Page, title: str) -> Locator:
    return page.locator(".guide li").filter(has_text=title)


@pytest.fixture(scope="module")
def own(browser: Browser, tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[LocalFabric, Logins]]:
    """A new fabric of one coordinator. Each test changes another part of it."""
    directory = tmp_path_factory.mktemp("home")
    with (
        running_fabric(directory, tag="clhome", agents=(), with_containerd=False, in_process_ctl=True) as fabric,
        ExitStack() as stack,
    ):
        yield fabric, Logins(stack)


@pytest.fixture
def new(own: tuple[LocalFabric, Logins]) -> LocalFabric:
    return own[0]


@pytest.fixture
def home(own: tuple[LocalFabric, Logins], visits: Visits) -> Page:
    fabric, logins = own
    return logins.page(visits, fabric.context_file, "/")


@pytest.mark.soak
def test_a_device_is_added_in_three_steps(new: LocalFabric, home: Page, tmp_path: Path) -> None:
    tiny_release(tmp_path / "release", new_key(tmp_path))
    with closing(App(environment={"CLOUDLESS_CONFIG": str(new.context_file)})) as app:
        upload(app, tmp_path / "release", current=True)
    dialog = home.get_by_role("dialog")
    button(step(home, "Add a device"), "Get join command").click()
    dialog.get_by_label("Valid for").select_option(label="1 day")  # so that the command has the token itself
    button(dialog, "Create join command").click()
    token = re.search(r"eyJ[\w.-]+", dialog.get_by_role("figure", name="join command").inner_text())
    assert token is not None
    # The third step runs the command, whose installer starts an agent with this token.
    (data := new.directory / "agents" / "attic").mkdir(parents=True, mode=0o700)
    (data / "join.token").touch(mode=0o600)
    (data / "join.token").write_text(token[0])
    new.start_agent(AgentPlan("attic", 1, runtimes=("process",)))
    try:
        expect(dialog).to_contain_text("attic has joined")
        expect(step(home, "Add a device").get_by_label("Done")).to_be_attached()
    finally:
        new.stop("agent-attic")


@pytest.mark.soak
def test_a_channel_is_added_in_three_steps_and_a_failed_test_is_shown(new: LocalFabric, home: Page) -> None:
    dialog = home.get_by_role("dialog")
    with web_server() as server:
        server.routes["/gone"] = Reply(404)
        button(step(home, "Get notified"), "Add channel").click()
        dialog.get_by_label("Service").select_option("Webhook")
        dialog.get_by_label("URL").fill(f"{server.url}/s3cr3t")
        button(dialog, "Save and test").click()
        expect(dialog).to_contain_text("The service accepted the test")
        expect(dialog.get_by_role("figure", name="signing secret")).to_contain_text("whsec_")
        assert "webhook-signature" in server.to("/s3cr3t")[0].headers
        button(dialog, "Done").click()
        expect(step(home, "Get notified").get_by_label("Done")).to_be_attached()

        links(home).get_by_text("Monitoring").click()
        links(home, "Section").get_by_text("Notifications").click()
        button(home, "Actions for channel webhook").click()
        home.get_by_role("menuitem", name="Edit").click()
        dialog.get_by_label("URL").fill(f"{server.url}/gone")
        dialog.get_by_label("Send", exact=True).select_option("Critical problems")
        dialog.get_by_label("Only for some namespaces").check()
        button(dialog, "Save and test").click()
        expect(dialog.get_by_role("alert")).to_contain_text("Name a namespace")
        dialog.get_by_label("Namespaces", exact=True).fill("shop")
        assert not violations_in_both_themes(home)
        button(dialog, "Save and test").click()
        expect(dialog.get_by_role("alert")).to_contain_text("404")
        expect(dialog).not_to_contain_text("accepted")
        button(dialog, "Done").click()
    expect(home.get_by_role("table")).to_contain_text("Critical problems of shop")
    assert "critical problems of shop" in new.ctl("notify", "list").stdout

    button(home, "Actions for channel webhook").click()
    home.get_by_role("menuitem", name="Remove").click()
    button(dialog, "Remove").click()
    expect(home.get_by_text("No channels")).to_be_visible()


def test_a_recovery_key_is_registered_only_after_the_user_has_stored_it(new: LocalFabric, home: Page) -> None:
    dialog, before = home.get_by_role("dialog"), new.status().recovery_key_id
    button(home, "Get the key").click()
    key = RecoveryKey.parse(dialog.get_by_role("figure", name="recovery key").inner_text())
    expect(button(dialog, "Use this key")).to_be_disabled()
    assert new.status().recovery_key_id == before != key.id

    dialog.get_by_label("I have stored this key").check()
    button(dialog, "Use this key").click()
    expect(step(home, "Save the recovery key").get_by_label("Done")).to_be_attached()
    assert new.status().recovery_key_id == key.id


@pytest.mark.soak
def test_a_problem_is_silenced_from_its_list(home: Page) -> None:
    dialog = home.get_by_role("dialog")
    links(home).get_by_text("Monitoring").click()
    button(home, "Silence Backup").first.click()
    dialog.get_by_label("Comment").fill(MARKUP)
    button(dialog, "Silence").click()
    expect(dialog).to_have_count(0)
    home.goto("/silences")
    expect(home.get_by_role("row").last).to_contain_text(f" of any backup{MARKUP}")
    button(home, "End").click()
    expect(home.get_by_text("No silences")).to_be_visible()


@pytest.mark.soak
def test_apps_appear_on_the_home_and_reveal_their_pages(
    new: LocalFabric, home: Page, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("cloudless.ctl.commands.compose.started.wait", lambda *_, **__: None)  # there is no node
    expect(home.get_by_text("No apps")).to_be_visible()
    expect(links(home)).to_have_text(["Apps", "Storage", "Nodes", "Monitoring", "Administration"])
    # A volume has no data, and is not in this report, until a node runs its replica.
    volume = {"kind": "volume", "namespace": "shop", "name": "app-data", "protection": "Unprotected"}
    home.route("**/v1/backup-status?*", lambda route: route.fulfill(json={"data": [volume]}))
    for namespace in ("shop", "wiki"):
        (file := tmp_path / "compose.yaml").write_text(COMPOSE.replace("HOST", namespace))
        new.ctl("compose", "-f", str(file), "up", "-d", "-n", namespace)
    cards = home.get_by_role("list", name="Apps").get_by_role("listitem")
    expect(cards).to_have_text([re.compile(f"app.*{each} · 0 of 1.*{each}.internal") for each in ("shop", "wiki")])
    expect(cards.first.get_by_role("link", name="app", exact=True)).to_have_attribute("href", "/apps/shop/app")
    expect(cards).to_contain_text(["Data not protected", "No data in volumes"])
    assert not violations_in_both_themes(home)

    home.reload()
    links(home).get_by_text("Workloads").click()
    expect(links(home, "Section")).to_have_text(["Workloads", "Replicas", "Services", "Ingresses"])
    home.set_viewport_size({"width": 390, "height": 844})
    names = home.locator("tbody td:first-child")
    expect(names).to_have_text([re.compile(rf"app-web\s+{each}") for each in ("shop", "wiki")], use_inner_text=True)
    home.get_by_role("banner").get_by_label("Namespace").select_option("wiki")
    expect(names).to_have_count(1)
    assert not overflows(home)


@pytest.mark.soak
def test_a_card_shows_a_pending_update_and_failing_apps_come_first(visit: Visit) -> None:
    """The apps are made up: a real update needs a registry."""

    def app(name: str, phase: str, *, available: bool = False, failed: bool = False) -> dict[str, Any]:
        images = [{"reference": "web:1", "before": "old", "after": "new"}] if available else []
        return {
            "metadata": {"namespace": "default", "name": name, "labels": {}},
            "status": {"phase": phase, "message": MARKUP if phase == "Degraded" else ""},
            "history": [{"members": [], "images": {"web:1": "old"}}],
            "update": {"updates": [], "available": images, "failedDigests": ["new"] if failed else []},
            "pulledImages": {},
        }

    apps = [app("a", "Running", available=True), app("b", "Running", available=True, failed=True), app("c", "Degraded")]
    page = visit("/policies")
    messages = [*({"app": each, "revision": "0"} for each in apps), {"synced": True, "revision": "1"}]
    fake_watch(page, "apps", lambda _: [{"messages": messages}])
    page.goto("/")
    cards = page.get_by_role("list", name="Apps").get_by_role("listitem")
    expect(cards).to_contain_text([MARKUP, "Update available", "Update rolled back"])


@pytest.mark.soak
def test_the_search_finds_resources_and_pages_by_keyboard(visit: Visit) -> None:
    page = visit("/?ns=default")
    expect(links(page)).to_have_count(8)
    options = page.get_by_role("listbox").get_by_role("option")
    status = page.get_by_role("dialog").get_by_role("status")
    page.keyboard.press("/")
    page.keyboard.type("backup")
    expect(options.first).to_have_text(re.compile("backuphome.*Workload"))
    expect(options.filter(has_text="Page")).to_have_text(["BackupsPage"])
    expect(status).to_be_empty()  # every kind could be listed
    assert not violations_in_both_themes(page)
    page.keyboard.press("Enter")
    expect(page).to_have_url(re.compile(r"/workloads/home/backup\?ns=home$"))

    page.keyboard.press("Control+k")
    page.keyboard.type("user olg")
    expect(options).to_have_text(["olgaUser"])
    page.keyboard.type("x")
    expect(status).to_have_text("Nothing matches.")


@pytest.mark.soak
def test_a_node_shows_its_usage_and_its_part_in_an_upgrade(visit: Visit) -> None:
    """The answers are made up, so that the test need not wait for measurements or a release."""
    start_ms = int(time.time() // 60 - 3) * 60_000
    points = [{"timeMs": str(start_ms + at * 60_000), "memoryBytes": mib * 2**20} for at, mib in ((0, 100), (2, 300))]
    history = {"startMs": start_ms, "endMs": start_ms + 180_000, "stepMs": 60_000, "series": [{"points": points}]}
    machines = [
        {"machine": "coordinator/c1", "version": "0.3.0", "state": "Done"},
        {"machine": "node/pi", "version": "0.2.0", "state": "Failed", "message": f"it rolled back: {MARKUP}"},
    ]
    upgrade = {"upgrade": {"release": "0.3.0", "phase": "UPGRADE_PHASE_STOPPED"}, "machines": machines}
    page = visit("/policies")
    page.route("**/v1/usage/nodes?*", lambda route: route.fulfill(body=json.dumps({"history": history})))
    page.route("**/v1/upgrade", lambda route: route.fulfill(json={"status": upgrade}))
    links(page).get_by_text("Nodes").click()
    card = page.locator(".card").filter(has_text="Upgrade to 0.3.0")
    expect(card).to_contain_text(re.compile(f"Stopped.*1 of 2 machines.*pi.*Failed.*{re.escape(MARKUP)}"))

    card.get_by_role("link", name="pi").click()
    expect(page.get_by_text("Upgrade to 0.3.0: failed")).to_be_visible()
    memory = page.get_by_role("figure", name="Memory")
    expect(memory).to_contain_text("Used 300 MiB")
    memory.locator(".u-over").hover(position={"x": 2, "y": 40})
    expect(memory).to_contain_text("Used 100 MiB")
    memory.locator(".u-over").hover()
    expect(memory).to_contain_text("Used \N{EN DASH}")
    with page.expect_request(re.compile(f"sinceMs={7 * 24 * 3_600_000}")):
        page.get_by_label("Period").select_option("Last 7 days")
    assert not violations_in_both_themes(page)
