"""An app that sleeps or whose site is dead, the buttons of problems, hidden values, and the home on a phone."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Locator, Page, expect

from cloudless.dev.fabric import LocalFabric
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.testing.browser.console_browser import axe_violations, overflows
from cloudless.testing.browser.console_fabric import IMAGE

pytestmark = pytest.mark.soak

Visit = Callable[..., Page]
PASSWORD = "hunter2-marked"


def button(within: Page | Locator, name: str) -> Locator:
    return within.get_by_role("button", name=name, exact=True)


def card(page: Page, name: str) -> Locator:
    return page.locator(".app-card").filter(has=page.get_by_role("link", name=name, exact=True))


@contextlib.contextmanager
def deployed(fabric: LocalFabric, directory: Path, name: str, service: Any, **more: Any) -> Iterator[None]:
    web = {"image": IMAGE, "stop_grace_period": "1s", **service}
    (file := directory / "compose.yaml").write_text(
        json.dumps({"name": name, "services": {"web": web}, **more}, indent=2)
    )
    try:
        fabric.ctl("compose", "-f", str(file), "up", "-d")
        yield
    finally:
        fabric.ctl("app", "delete", name, check=False)


def test_a_sleeping_app_says_so_and_an_operator_wakes_it(fabric: LocalFabric, visit: Visit, tmp_path: Path) -> None:
    with deployed(fabric, tmp_path, "nap", {"expose": [8080]}, **{"x-cloudless": {"sleepAfter": "8s"}}):
        page, viewer = visit("/", user="olga"), visit("/", user="victor")
        for each in (page, viewer):
            expect(card(each, "nap")).to_contain_text("Asleep until the next request")
            expect(card(each, "nap")).not_to_contain_text("ready")
        expect(button(card(page, "nap"), "Wake")).to_be_visible()
        expect(button(viewer, "Wake")).to_have_count(0)
        assert not axe_violations(page)
        button(card(page, "nap"), "Wake").click()
        page.goto("/apps/default/nap")
        expect(page.get_by_role("table", name="events")).to_contain_text("web woke up")
        expect(page.get_by_role("table", name="events")).to_contain_text("web went to sleep: no traffic for 8s")
        expect(page.get_by_role("main")).to_contain_text("After 8s without traffic")
        page.get_by_role("tab", name="Shell").click()
        expect(page.get_by_text("web is asleep")).to_be_visible()
        expect(button(page, "Wake")).to_be_visible()


def test_an_apps_page_has_a_shell_for_operators(fabric: LocalFabric, visit: Visit, tmp_path: Path) -> None:
    with deployed(fabric, tmp_path, "tool", {"environment": {"WORD": "answer"}}):
        page, viewer = (visit("/apps/default/tool?tab=shell", user=each) for each in ("olga", "victor"))
        button(page, "Connect").click()
        expect(page.get_by_text("Connected. Shift+Tab")).to_be_visible()
        page.keyboard.type("echo $WORD-$((6 * 7))\n")
        expect(page.locator(".xterm-rows")).to_contain_text("answer-42")
        expect(viewer.get_by_role("tab", name="Usage")).to_be_visible()
        expect(viewer.get_by_role("tab", name="Shell")).to_have_count(0)


def test_a_problems_button_asks_first_and_a_dead_site_looks_dead(
    fabric: LocalFabric, visit: Visit, tmp_path: Path
) -> None:
    labels = {
        "traefik.http.routers.web.rule": "Host(`dead.test`)",
        "traefik.http.services.web.loadbalancer.server.port": "3000",
    }
    was_ingress = {each["id"] for each in fabric.get("nodes", "-l", INGRESS_LABEL)}
    assert not was_ingress
    with contextlib.ExitStack() as stack:
        stack.enter_context(deployed(fabric, tmp_path, "dead", {"labels": labels}))
        stack.callback(fabric.ctl, "label", "node", "nas", f"{INGRESS_LABEL}-", check=False)
        operator, page = visit("/apps/default/dead", user="olga"), visit("/apps/default/dead")
        expect(operator.locator(".problem")).to_contain_text("dead.test: no node is labelled for ingress")
        button(page, "Serve ingresses on nas").click()
        expect(page.get_by_role("dialog")).to_contain_text("gets their private keys")
        expect(operator.locator(".problem button")).to_have_count(0)
        assert not fabric.get("nodes", "-l", INGRESS_LABEL)
        button(page.get_by_role("dialog"), "Serve ingresses on nas").click()
        expect(page.locator(".problem")).to_contain_text("does not answer on port 3000: it listens on port 8080")
        expect(page.locator(".page-heading .badge")).to_have_text("Degraded")

        phone = visit("/", size="phone")
        expect(card(phone, "dead")).to_contain_text("Its site does not answer")
        expect(card(phone, "dead")).to_contain_text("Down · Public: dead.test")
        expect(phone.get_by_text("Needs attention")).to_be_visible()
        expect(card(phone, "dead")).to_be_in_viewport(ratio=1)
        assert not overflows(phone)
        assert not axe_violations(phone)


def test_values_are_hidden_until_asked_on_each_page(fabric: LocalFabric, visit: Visit, tmp_path: Path) -> None:
    (tmp_path / ".env").write_text(f"# was {PASSWORD}\nexport A={PASSWORD}\nB='x\n{PASSWORD}=\n'\n")
    service = {
        "environment": {"PASSWORD": PASSWORD, "URL": f"postgres://u:{PASSWORD}@db"},
        "entrypoint": ["/bin/sh", "-c", f"exec sleep 9999 # {PASSWORD}"],
    }

    def shows(page: Page) -> bool:
        typed = page.locator("textarea").evaluate_all("all => all.map((each) => each.value).join()")
        return PASSWORD in page.get_by_role("main").inner_text() + typed

    with deployed(fabric, tmp_path, "vault", service):
        for path in ("/apps/default/vault?tab=source", "/workloads/default/vault-web?tab=details"):
            page = visit(path, user="olga")
            reveal = page.get_by_role("button", name="Show values").last
            expect(reveal).to_be_visible()
            assert not shows(page), path
            reveal.click()
            expect(button(page, "Hide values").first).to_be_visible()
            assert shows(page), path
            page.get_by_role("navigation", name="Breadcrumb").get_by_role("link").first.click()
            page.go_back()
            expect(reveal).to_be_visible()
            assert not shows(page), path
