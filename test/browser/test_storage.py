"""The object browser, and snapshots of volumes."""

from __future__ import annotations

import random
import re
import tarfile
from collections.abc import Callable
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from cloudless.dev.fabric import LocalFabric
from cloudless.errors import FailedPrecondition

Visit = Callable[..., Page]
NAME = "<img src=x onerror=alert(1)> 50%+ü&a=b#.html"
FOLDER = "<b>in box"


def upload(page: Page, content: bytes) -> None:
    with page.expect_file_chooser() as chooser:
        page.get_by_role("button", name="Upload", exact=True).click()
    chooser.value.set_files({"name": NAME, "mimeType": "text/html", "buffer": content})


def wait_for_upload(page: Page, *, replace: bool) -> None:
    """Retries as a user would if a node stalls. A failed attempt may have stored the object."""
    again = page.get_by_role("button", name=re.compile("^(Retry|Replace)$"))
    done = page.get_by_text("Uploaded", exact=True)
    if replace:
        expect(again).to_be_visible()
    for _ in range(10):
        expect(done.or_(again)).to_be_visible()
        if done.count():
            return
        again.click()
    raise AssertionError(page.get_by_role("main").inner_text())


def confirmed(page: Page, action: str) -> bool:
    """False if the dialog shows an error."""
    dialog = page.get_by_role("dialog")
    dialog.get_by_role("button", name=action).click()
    expect(dialog.locator("[type=submit]:disabled")).to_have_count(0)
    return not dialog.get_by_role("alert").count()


def test_an_object_is_uploaded_replaced_downloaded_and_deleted(
    fabric: LocalFabric, visit: Visit, tmp_path: Path
) -> None:
    content = b"<script>alert(1)</script>" + random.Random(1).randbytes(300_000)
    page = visit("/buckets/default/photos", user="olga")
    page.get_by_role("button", name="New folder").click()
    page.get_by_role("textbox", name="Name", exact=True).fill(FOLDER)
    page.keyboard.press("Enter")
    expect(page.get_by_text("No objects here")).to_be_visible()
    upload(page, b"first")
    wait_for_upload(page, replace=False)
    row = page.get_by_role("row").filter(has_text=NAME)
    expect(row).to_contain_text("5 B")
    upload(page, content)
    wait_for_upload(page, replace=True)

    page.reload()  # the folder is in the URL
    expect(row).to_contain_text("293 KiB")
    expect(page.get_by_role("navigation", name="Folder")).to_contain_text(FOLDER)
    assert page.locator("main img, main b").count() == 0

    def downloaded() -> bytes:
        with page.expect_download() as started:
            row.get_by_role("button", name="Download").click()
        return b"" if started.value.failure() else started.value.path().read_bytes()

    assert fabric.wait_for(downloaded, what="the download", poll_s=1) == content
    fabric.wait_for(
        lambda: fabric.ctl("bucket", "cp", f"s3://photos/{FOLDER}/{NAME}", str(tmp_path / "copy")),
        what="the object under its key",
        retry=(FailedPrecondition,),
    )
    assert (tmp_path / "copy").read_bytes() == content

    row.get_by_role("button", name="Delete").click()
    fabric.wait_for(lambda: confirmed(page, "Delete"), what="the deletion", poll_s=1)
    expect(page.get_by_text("No objects here")).to_be_visible()
    page.get_by_role("link", name="photos/").click()
    page.get_by_role("link", name="2026/").click()
    expect(page.get_by_role("row").filter(has_text="harbour.jpg")).to_be_visible()


@pytest.mark.soak
def test_the_backups_page_shows_what_a_machine_would_cost(visit: Visit) -> None:
    page = visit("/backups")
    expect(page.get_by_role("row", name=re.compile("^Control plane"))).to_contain_text("Unprotected")
    expect(page.get_by_role("row").filter(has_text="Volume default/db-data")).to_contain_text("To protect it")
    page.get_by_role("tab", name="Machines").click()
    expect(page.get_by_role("row").filter(has_text="all machines")).to_contain_text("db-data: all of its files")


@pytest.mark.soak
def test_a_snapshot_is_taken_and_deleted(fabric: LocalFabric, visit: Visit) -> None:
    page = visit("/volumes/default/db-data", user="olga")
    page.get_by_role("button", name="Take snapshot").click()
    name = page.get_by_role("textbox", name="Name")
    name.fill(NAME)
    page.keyboard.press("Enter")
    expect(page.get_by_role("dialog").get_by_role("alert")).to_be_visible()
    assert page.locator("main img").count() == 0
    name.fill("from-the-console")
    name.press("Enter")
    row = page.get_by_role("row").filter(has_text="from-the-console")
    expect(row).to_contain_text("Ready")
    (snapshot,) = fabric.wait_for(
        lambda: fabric.get("volumesnapshot", "from-the-console"), what="the snapshot", retry=(FailedPrecondition,)
    )
    rows_bytes = sum(len(f"{number}\n") for number in range(1, 50_001))  # as the seeded database writes them
    assert int(snapshot["status"]["sizeBytes"]) == rows_bytes
    row.get_by_role("button", name="Browse").click()
    with page.expect_download() as started:
        page.get_by_role("table", name="files").get_by_role("button", name="Download").last.click()
    assert started.value.path().stat().st_size == rows_bytes
    with page.expect_download() as started:
        page.get_by_role("button", name="Download as tar").click()
    with tarfile.open(started.value.path()) as archive:
        assert sum(each.size for each in archive) == rows_bytes
    page.go_back()
    row.get_by_role("button", name="Delete").click()
    page.get_by_role("dialog").get_by_role("button", name="Delete").click()
    expect(row).to_have_count(0)
