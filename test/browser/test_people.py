"""A colleague is invited, uses the console and a site behind a real proxy, and is removed. There is no provider."""

from __future__ import annotations

import json
import re
import socket
import ssl
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Page, Route, expect

from cloudless.dev.fabric import LocalFabric
from cloudless.resources.access.model import GATEWAY_LABEL
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.testing.browser.console_browser import Visits, overflows, violations_in_both_themes
from cloudless.testing.browser.console_fabric import IMAGE
from cloudless.testing.network.ingress_node import require_haproxy
from cloudless.testing.network.private_device import require_wireguard

PASSWORD = "correct horse battery"
KEY, ACCEPT = "dGhlIHNhbXBsZSBub25jZQ==", "s3pPLMBiTxaQ9kYGzzhZRbK+xOo="  # the example of RFC 6455
UPGRADE = "Upgrade: websocket\r\nConnection: Upgrade"
ANSWER = f"HTTP/1.1 101 OK\r\n{UPGRADE}\r\nSec-WebSocket-Accept: {ACCEPT}\r\n\r\n"
ECHO = f"while read -r line && [ $${{#line}} -gt 1 ]; do :; done; printf {ANSWER!r}; exec cat"
SERVICES = {
    "web": {"image": IMAGE, "expose": ["8080"], "stop_grace_period": "1s"},
    "live": {
        "image": IMAGE,
        "entrypoint": ["/bin/busybox", "nc", "-ll", "-p", "7000", "-e", "/bin/sh", "-c", ECHO],
        "expose": ["7000"],
        "stop_grace_period": "1s",
    },
}


@pytest.fixture
def wiki(fabric: LocalFabric, tmp_path: Path) -> Iterator[None]:
    require_haproxy()
    require_wireguard()
    (file := tmp_path / "compose.yaml").write_text(json.dumps({"name": "wiki", "services": SERVICES}))
    fabric.ctl("label", "node", "nas", f"{GATEWAY_LABEL}=true", f"{INGRESS_LABEL}=true")
    try:
        fabric.ctl("compose", "-f", str(file), "up", "-d")
        yield
    finally:
        for ingress in fabric.get("ingresses"):
            if ingress["spec"]["rules"][0]["host"] in ("wiki.test", "console.test"):
                fabric.ctl("delete", "ingress", ingress["metadata"]["name"])
        fabric.ctl("compose", "-f", str(file), "down", check=False)
        fabric.ctl("label", "node", "nas", f"{GATEWAY_LABEL}-", f"{INGRESS_LABEL}-")


def add_domain(page: Page) -> None:
    dialog = page.get_by_role("dialog")
    page.get_by_role("button", name="Add domain").click()
    dialog.get_by_label("Host name").fill("wiki.test")
    dialog.get_by_label("Port").fill("8080")
    dialog.get_by_label("Open to").select_option(label="These users")
    dialog.get_by_label("Users", exact=True).fill("carla")
    dialog.get_by_role("button", name="Add domain").click()
    expect(page.get_by_role("list", name="Domains and ports")).to_contain_text("carla")


def add_websocket_route(fabric: LocalFabric) -> None:
    spec = {"rules": [{"host": "wiki.test", "path": "/live", "service": "wiki-live"}], "login": {"users": ["carla"]}}
    manifest = {"apiVersion": "cloudless.dev/v1", "kind": "Ingress", "metadata": {"name": "live"}, "spec": spec}
    fabric.ctl("apply", "-f", "-", stdin=json.dumps(manifest))


def https_port(fabric: LocalFabric) -> int:
    """Once every ingress serves."""

    def port() -> int:
        statuses = [each["status"] for each in fabric.get("ingresses")]
        assert all(each.get("ready") for each in statuses), [each.get("problems") for each in statuses]
        return int(statuses[0]["httpsAddresses"][0].rpartition(":")[2])

    return fabric.wait_for(port, what="the routes", retry=(AssertionError,), timeout_s=120)


def without_console_url(route: Route) -> None:
    """As in a fabric with default settings. This one's coordinators serve a console."""
    route.fulfill(json={**route.fetch().json(), "consoleUrl": ""})


def invite(page: Page) -> str:
    dialog = page.get_by_role("dialog")
    page.route("**/v1/people", without_console_url)
    page.goto("/users")
    page.get_by_role("button", name="Invite").click()
    dialog.get_by_label("Name", exact=True).fill("carla")
    dialog.get_by_label("A guest").uncheck()
    dialog.get_by_label("Role", exact=True).select_option(label="Operator")
    dialog.get_by_label("Publish the console at").fill("console.test")
    dialog.get_by_role("button", name="Create link").click()
    link = dialog.get_by_text(re.compile("^https://console.test")).inner_text()
    dialog.get_by_role("button", name="Done").click()
    page.unroute_all(behavior="ignoreErrors")
    return link


def act(page: Page, action: str, name: str) -> None:
    page.get_by_role("button", name=f"Actions for {name}").click()
    page.get_by_role("menuitem", name=action).click()


def websocket(fabric: LocalFabric, port: int, cookie: str) -> ssl.SSLSocket:
    trust = ssl.create_default_context(cadata=fabric.ctl("auth", "bundle").stdout)
    connection = trust.wrap_socket(socket.create_connection(("127.0.0.1", port), 60), server_hostname="wiki.test")
    headers = f"Host: wiki.test:{port}\r\nCookie: {cookie}\r\n{UPGRADE}\r\nSec-WebSocket-Key: {KEY}"
    connection.sendall(f"GET /live HTTP/1.1\r\n{headers}\r\n\r\n".encode())
    assert connection.recv(4096).startswith(b"HTTP/1.1 101")
    return connection


def echoes(connection: ssl.SSLSocket) -> bool:
    try:
        connection.sendall(b"x")
        return connection.recv(1) == b"x"
    except (ConnectionError, ssl.SSLError):
        return False


@pytest.mark.usefixtures("wiki")
@pytest.mark.soak
def test_a_colleague_is_invited_uses_a_site_and_is_removed(
    fabric: LocalFabric, visit: Callable[..., Page], visits: Visits, tmp_path: Path
) -> None:
    admin = visit("/apps/default/wiki")
    add_domain(admin)
    add_websocket_route(fabric)
    fabric.wait_for(lambda: fabric.get("ingresses")[0]["status"].get("httpsAddresses"), what="the proxy")
    link = invite(admin)
    port = https_port(fabric)
    console, site = f"https://console.test:{port}", f"https://wiki.test:{port}"

    preview, carla = visits.page(console), visits.page(console, also=site)
    for page in (preview, carla):  # opening the link does not use it up
        page.goto(link)
        expect(page.get_by_role("heading")).to_have_text("Welcome, carla")
    carla.get_by_label("New password").fill(PASSWORD)
    carla.get_by_role("button", name="Accept the invitation").click()
    expect(carla.get_by_role("link", name="wiki.test", exact=True)).to_be_visible()
    preview.reload()
    expect(preview.get_by_role("alert")).to_contain_text("already used")

    carla.goto("/tokens")
    carla.get_by_role("button", name="Create token").click()
    carla.get_by_role("dialog").get_by_role("button", name="Create").click()
    (token := tmp_path / "token").write_text(carla.get_by_role("dialog").get_by_text(re.compile("^clt_")).inner_text())
    fabric.wait_for(lambda: "Ready" in fabric.ctl("access", "gateways").stdout, what="the gateway")
    carla.goto("/access")
    carla.get_by_role("button", name="Add phone or laptop").click()
    carla.get_by_label("Device name").fill("pixel")
    carla.get_by_role("checkbox", name="wiki").check()
    carla.keyboard.press("Enter")
    carla.get_by_role("button", name="Done").click()
    expect(carla.get_by_role("row").filter(has_text="pixel")).to_contain_text("App default/wiki")
    key = json.loads(fabric.ctl("access", "list", "-o", "json").stdout)["items"][0]["device"]["publicKey"]

    phone = visits.page(site, also=console, size="phone")
    phone.goto("/?from=phone")
    expect(phone.get_by_role("heading")).to_have_text("Log in to wiki.test")
    assert not overflows(phone)
    phone.get_by_label("Name").fill("carla")
    phone.get_by_label("Password").fill(PASSWORD)
    phone.get_by_role("button", name="Log in").click()
    expect(phone).to_have_url(f"{site}/?from=phone")
    (cookie,) = (f"{each['name']}={each['value']}" for each in phone.context.cookies(site))

    with websocket(fabric, port, cookie) as live:

        def working() -> set[str]:
            peers = subprocess.run(["wg", "show", "all", "peers"], capture_output=True, text=True, check=True).stdout
            found = {
                "token": fabric.ctl("auth", "whoami", "--token-file", str(token), check=False).returncode == 0,
                "device": key in peers,
                "site": phone.evaluate("fetch('/', {cache: 'no-store'}).then((answer) => answer.ok)"),
                "websocket": echoes(live),
                "console": carla.get_by_role("button", name="Log out").is_visible(),
            }
            return {name for name, works in found.items() if works}

        fabric.wait_for(lambda: len(working()) == 5, what="all of carla's ways in")
        expect(admin.get_by_role("row").filter(has_text="carla")).to_contain_text("3 sessions, 1 token, 1 device")
        admin.get_by_role("link", name="carla").click()
        act(admin, "Remove", "carla")
        expect(admin.get_by_role("dialog")).to_contain_text("the password, 3 sessions, 1 API token, 1 device")
        assert not violations_in_both_themes(admin)
        admin.get_by_role("dialog").get_by_role("button", name="Remove").click()
        fabric.wait_for(lambda: not working(), what="the end of carla's ways in", timeout_s=30)

    carla.get_by_label("Name").fill("carla")
    carla.get_by_label("Password").fill(PASSWORD)
    carla.get_by_role("button", name="Log in").click()
    expect(carla.get_by_role("alert")).to_contain_text("the password is wrong")


@pytest.mark.usefixtures("wiki")
@pytest.mark.soak
def test_a_guest_gets_a_page_of_their_own_and_no_site_that_does_not_name_them(
    fabric: LocalFabric, visit: Callable[..., Page], visits: Visits
) -> None:
    admin = visit("/apps/default/wiki")
    add_domain(admin)
    fabric.ctl("user", "publish-console", "console.test")
    port = https_port(fabric)
    console, site = f"https://console.test:{port}", f"https://wiki.test:{port}"
    link = fabric.ctl("user", "invite", "gus").stdout.strip()
    fabric.wait_for(lambda: "Ready" in fabric.ctl("access", "gateways").stdout, what="the gateway")
    admin.goto("/users")
    act(admin, "Add phone or laptop", "gus")
    admin.get_by_label("Device name").fill("tablet")
    admin.get_by_role("checkbox", name="wiki").check()
    admin.keyboard.press("Enter")
    admin.get_by_role("button", name="Done").click()
    try:
        guest = visits.page(console, also=site, size="phone")
        guest.goto(link)
        guest.get_by_label("New password").fill(PASSWORD)
        guest.get_by_role("button", name="Accept the invitation").click()
        expect(guest.get_by_role("row").filter(has_text="tablet")).to_contain_text("App default/wiki")
        expect(guest.get_by_role("navigation")).to_have_count(0)
        assert not violations_in_both_themes(guest)
        guest.get_by_role("button", name="Set password").click()
        guest.get_by_label("Current password").fill(PASSWORD)
        guest.get_by_label("New password").fill(PASSWORD.upper())
        guest.keyboard.press("Enter")
        expect(guest.get_by_text("Saved the password")).to_be_visible()
        guest.goto(site)
        expect(guest.get_by_role("alert")).to_contain_text("gus may not use this page")
        guest.get_by_role("button", name="Log in as someone else").click()
        expect(guest.get_by_role("heading")).to_have_text("Log in to wiki.test")
    finally:
        fabric.ctl("user", "remove", "gus")
