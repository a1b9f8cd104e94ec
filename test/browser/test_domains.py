"""An app's domains, and the audiences on its card and its routes."""

from __future__ import annotations

import json

import pytest
from playwright.sync_api import expect

from cloudless.testing.browser.console_browser import overflows, violations_in_both_themes
from cloudless.testing.browser.console_fabric import IMAGE


@pytest.fixture
def deploy(fabric, tmp_path):
    def up(**fields):
        web = {"image": IMAGE, "entrypoint": ["/bin/sleep", "999999"], "stop_grace_period": "1s", **fields}
        (tmp_path / "compose.yaml").write_text(json.dumps({"name": "album", "services": {"web": web}}))
        fabric.ctl("compose", "-f", str(tmp_path / "compose.yaml"), "up", "-d")

    yield up
    fabric.ctl("app", "delete", "album")
    fabric.wait_for(lambda: "album" not in fabric.ctl("get", "workloads").stdout, what="the deletion")


@pytest.mark.soak
def test_an_admin_agrees_to_the_terms_of_lets_encrypt_beside_a_public_name(deploy, visit, fabric):
    deploy(expose=[80])
    fabric.ctl("domain", "add", "album", "album.example.org", "--anyone", "--no-wait")
    page = visit("/apps/default/album")
    page.get_by_role("button", name="Turn on HTTPS").click()
    expect(page.get_by_role("dialog").get_by_role("link", name="its terms")).to_be_visible()
    page.get_by_role("dialog").get_by_role("button", name="Agree to the terms").click()
    expect(page.get_by_role("button", name="Turn on HTTPS")).to_have_count(0)
    assert "from Let's Encrypt" in fabric.ctl("domain", "https").stdout
    fabric.ctl("domain", "https", "--off")


@pytest.mark.soak
@pytest.mark.parametrize("size", ["desktop", "phone"])
def test_a_domain_is_added_restricted_and_removed(deploy, visit, size):
    deploy(ports=["18099:80"])
    page = visit("/apps/default/album", size=size)
    dialog, ways = page.get_by_role("dialog"), page.get_by_role("list", name="Domains and ports")
    expect(ways).to_contain_text("Open to anyone")
    page.get_by_role("button", name="Add domain").click()
    dialog.get_by_label("Host name").fill("https://Album.test/")
    expect(dialog.get_by_role("button", name="Add domain")).to_be_disabled()
    dialog.get_by_label("Open to").select_option(label="These networks")
    dialog.get_by_label("Networks", exact=True).fill("home")
    page.keyboard.press("Enter")
    expect(dialog.get_by_role("alert")).to_contain_text("home")
    dialog.get_by_label("Networks", exact=True).fill("192.168.1.0/24")
    page.keyboard.press("Enter")
    expect(dialog.get_by_role("status")).to_contain_text("will lead to service web, port 80")
    expect(ways).not_to_contain_text("album.test")
    dialog.get_by_role("button", name="Publish").click()
    expect(ways).to_contain_text("Open to 192.168.1.0/24")
    expect(page.get_by_role("list", name="Checks of album.test")).to_contain_text("18099 leads to the same")
    assert not violations_in_both_themes(page)
    assert not overflows(page)

    ways.get_by_role("button", name="Change").click()
    expect(dialog.get_by_label("Networks", exact=True)).to_have_value("192.168.1.0/24")
    dialog.get_by_label("Open to").select_option(label="Private devices")
    dialog.get_by_label("And these networks").fill("")
    dialog.get_by_role("button", name="Save").click()
    expect(ways).to_contain_text("Open to private devices")
    home = visit("/", size=size)
    card = home.get_by_role("listitem").filter(has=home.get_by_role("link", name="album", exact=True))
    expect(card).to_contain_text("Private: album.test")
    expect(card).to_contain_text("Public: ")
    routes = visit("/ingresses", size=size)
    routes.get_by_role("row").filter(has_text="album").get_by_text("Private", exact=True).click()
    expect(routes.get_by_text("Open to private devices")).to_be_visible()

    deleting = visit("/apps/default/album", size=size)
    deleting.get_by_role("button", name="More actions").first.click()
    deleting.get_by_role("menuitem", name="Delete").click()
    expect(deleting.get_by_role("dialog")).to_contain_text("album.test stops answering, and stays restricted to")

    ways.get_by_role("button", name="Remove").click()
    dialog.get_by_role("button", name="Remove").click()
    expect(ways).not_to_contain_text("album.test")


@pytest.mark.soak
def test_a_rollback_keeps_a_port_closed_unless_the_user_ticks_the_box(fabric, deploy, visit):
    deploy(ports=["18099:80"])
    deploy(expose=[80], environment={"A": "b"})
    for number, is_opened in ((3, False), (4, True)):
        page = visit("/apps/default/album?tab=revisions&revision=1")
        page.get_by_role("button", name="Roll back").last.click()
        dialog = page.get_by_role("dialog")
        expect(dialog).to_contain_text("opens port 18099 to anyone")
        dialog.get_by_role("checkbox").set_checked(is_opened)
        dialog.get_by_role("button", name="Roll back").click()
        expect(dialog).to_have_count(0)
        described = fabric.ctl("describe", "app", "album").stdout
        assert ("port 18099" in described, described.count("rollback to 1")) == (is_opened, number - 2)
