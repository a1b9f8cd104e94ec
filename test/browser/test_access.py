"""The console's page of private devices."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from cloudless.dev.fabric import LocalFabric
from cloudless.resources.access.model import GATEWAY_LABEL
from cloudless.testing.browser.console_browser import violations_in_both_themes
from cloudless.testing.network.private_device import require_wireguard


@pytest.fixture
def gateway(fabric: LocalFabric) -> Iterator[None]:
    require_wireguard()
    fabric.ctl("label", "node", "nas", f"{GATEWAY_LABEL}=true")
    yield
    fabric.ctl("label", "node", "nas", f"{GATEWAY_LABEL}-")


@pytest.mark.usefixtures("gateway")
@pytest.mark.soak
def test_a_phone_gets_a_configuration_and_is_renewed_and_revoked(
    fabric: LocalFabric, visit: Callable[..., Page]
) -> None:
    fabric.wait_for(lambda: "Ready" in fabric.ctl("access", "gateways").stdout, what="the gateway")
    page = visit("/access")
    dialog = page.get_by_role("dialog")
    page.get_by_role("button", name="Add phone or laptop").click()
    dialog.get_by_label("Valid for").select_option(label="1 day")
    dialog.get_by_label("Device name").fill("My phone")
    page.keyboard.press("Enter")
    expect(dialog.get_by_role("alert")).to_contain_text("lower-case letters")

    dialog.get_by_label("Device name").fill("pixel")
    page.keyboard.press("Enter")
    expect(dialog.get_by_alt_text("QR code")).not_to_have_js_property("naturalWidth", 0)
    assert not violations_in_both_themes(page)
    with page.expect_download() as download:
        dialog.get_by_role("button", name="Download").click()
    (key,) = re.findall(r"PrivateKey = (.*)", Path(download.value.path()).read_text())
    public_key = subprocess.run(["wg", "pubkey"], input=key, capture_output=True, text=True, check=True).stdout
    listed = fabric.ctl("access", "list", "-o", "json").stdout
    assert public_key.strip() in listed
    dialog.get_by_role("button", name="Done").click()

    def act(action: str) -> None:
        page.get_by_role("button", name="Actions for device pixel").click()
        page.get_by_role("menuitem", name=action).click()
        dialog.get_by_role("button", name=action).click()
        expect(dialog).to_have_count(0)

    act("Renew")
    assert re.search(r"pixel .* never +never", fabric.ctl("access", "list").stdout)
    act("Revoke")
    expect(page.get_by_text("No phones or laptops")).to_be_visible()
