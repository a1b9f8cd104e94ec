"""`compose`: which project a command line means, and which replicas `ps` shows."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from cloudless.testing.ctl import Ctl
from cloudless.testing.fake_control import FakeControl

SHOP = """
services:
  web: {image: 'nginx:1', depends_on: [db]}
  db: {image: 'postgres:16'}
  side: {image: 'busybox:1', network_mode: 'service:web'}
  debug: {image: 'busybox:1', profiles: [debug]}
"""


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, control: FakeControl, ctl: Ctl) -> Path:
    control.add_node("n1")
    (tmp_path / "shop/src").mkdir(parents=True)
    (tmp_path / "shop/compose.yaml").write_text(SHOP)
    monkeypatch.chdir(tmp_path / "shop/src")
    assert ctl("apply", "-f", "..").code == 0
    return tmp_path / "shop"


def test_the_project_is_found_in_a_parent_directory(shop: Path, ctl: Ctl) -> None:
    assert ctl("compose", "ps", "--services").out == "db\nside\nweb\n"
    row = json.loads(ctl("compose", "ps", "--format", "json", "side").out)
    assert (row["Project"], row["Service"], row["Image"]) == ("shop", "side", "busybox:1")


def test_a_project_name_needs_no_file(shop: Path, ctl: Ctl, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(shop.parent)
    assert ctl("compose", "-p", "shop", "ps", "--services").out == "db\nside\nweb\n"
    assert ctl("compose", "-p", "wiki", "ps", "-q").out == ""
    outcome = ctl("compose", "ps")
    assert (outcome.code, "there is no compose.yaml" in outcome.err) == (2, True)


def test_an_unknown_service_is_an_error_and_one_that_is_not_deployed_is_not(shop: Path, ctl: Ctl) -> None:
    outcome = ctl("compose", "ps", "wbe")
    assert outcome.code == 3
    assert (
        outcome.err == "error: the project 'shop' has no service 'wbe'\nhint: its services are db, debug, side, web\n"
    )
    assert ctl("compose", "ps", "-q", "debug").code == 0
