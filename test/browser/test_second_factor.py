"""A user sets up a second factor in the console, and needs it from then on."""

import re
import time

from playwright.sync_api import expect

from cloudless.testing.browser.console_browser import axe_violations, overflows
from cloudless.testing.people import PASSWORD, authenticator_code


def confirm_key(scope, button):
    expect(scope.get_by_role("img", name="QR code of the key")).to_be_visible()
    key = scope.get_by_text(re.compile("^[A-Z2-7]{32}$")).inner_text()
    scope.get_by_label("Code that the app shows").fill(authenticator_code(key, time.time_ns() // 10**6))
    scope.get_by_role("button", name=button).click()


def recovery_codes(page):
    return page.get_by_text(re.compile(r"([a-z2-7]{4}-){3}[a-z2-7]{4}")).inner_text().split()


def log_in_again(page):
    page.get_by_role("button", name="Log out").click()
    page.get_by_label("Name").fill("dora")
    page.get_by_label("Password").fill(PASSWORD)
    page.get_by_role("button", name="Log in").click()


def test_an_invited_guest_sets_it_up_logs_in_with_it_and_moves_it(fabric, visit, visits):
    admin = visit("/users")
    dialog = admin.get_by_role("dialog")
    admin.get_by_role("button", name="Invite").click()
    dialog.get_by_label("Name", exact=True).fill("dora")
    dialog.get_by_role("button", name="Create link").click()
    fragment = dialog.get_by_text(re.compile("/invitation#")).inner_text().partition("#")[2]
    dialog.get_by_role("button", name="Done").click()
    expect(admin.get_by_role("row").filter(has_text="dora")).to_contain_text("Guest")  # the CLI's default too
    admin.get_by_role("button", name="Require a second factor").click()
    dialog.get_by_role("button", name="Require").click()
    try:
        expect(admin.get_by_role("button", name="Make the second factor optional")).to_be_visible()
        dora = visits.page(f"https://{fabric.address('c2', 'http')}", size="phone")
        dora.goto(f"/invitation#{fragment}")
        dora.get_by_label("New password").fill(PASSWORD)
        dora.get_by_role("button", name="Accept the invitation").click()
        expect(dora.get_by_text("This fabric requires a second factor")).to_be_visible()
        assert (axe_violations(dora), overflows(dora)) == ([], False)
        confirm_key(dora, "Accept the invitation")
        codes = recovery_codes(dora)
        dora.get_by_role("button", name="I have saved them").click()

        log_in_again(dora)
        dora.get_by_label("Code").fill("12345")
        dora.get_by_role("button", name="Log in").click()
        expect(dora.get_by_role("alert")).to_contain_text("wrong, or was already used")
        dora.get_by_label("Code").fill(codes[0])
        dora.get_by_role("button", name="Log in").click()
        expect(dora.get_by_text("9 recovery codes left")).to_be_visible()
        assert not overflows(dora)

        dora.get_by_role("button", name="Move to another phone").click()
        dora.get_by_label("Current password").fill(PASSWORD)
        dora.get_by_label("Code", exact=True).fill(codes[1])
        confirm_key(dora.get_by_role("dialog"), "Turn on")
        assert len(set(recovery_codes(dora)) - set(codes)) == 10
    finally:
        fabric.ctl("user", "2fa", "require", "--off")
        fabric.ctl("user", "remove", "dora")
