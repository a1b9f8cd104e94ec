"""`compose`: which project a command line means, and where its commands agree with the real Compose."""

from __future__ import annotations

import json
import re
import subprocess
from pathlib import Path

import pytest

from cloudless.testing.compose_reference import reference_config, require_compose
from cloudless.testing.control import Control
from cloudless.testing.ctl import Ctl

SHOP = """
services:
  web: {image: 'nginx:1', depends_on: [db]}
  db: {image: 'postgres:16', volumes: ['data:/data'], environment: {A: 'a$$b', B: '${B:-007}', C: 1.50}}
  side: {image: 'busybox:1', network_mode: 'service:web'}
  debug: {image: 'busybox:1', profiles: [debug], volumes: [{type: volume, source: dumps, target: /d}]}
volumes: {data: , dumps: , unused: }
"""


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, control: Control, ctl: Ctl) -> Path:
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


def real(*words: str) -> str:
    return subprocess.run([require_compose(), *words], env={}, capture_output=True, text=True, check=True).stdout


def flags(help: str) -> set[tuple[str, str]]:
    return set(re.findall(r"^ {2,6}(?:(-\w), )?(--[\w-]+)", help, re.MULTILINE))


@pytest.mark.parametrize("name", ["", "up", "down", "ps", "logs", "cp", "config", "pull", "ls", "build"])
def test_each_flag_is_one_of_compose(ctl: Ctl, name: str) -> None:
    own = flags(ctl("--help").out) | {
        ("", "--take-over"),
        ("", "--allow-wider"),
        ("", "--erase-data"),
        ("-o", "--format"),
    }
    own |= {("", "--import-data"), ("", "--with-registry-auth"), ("", "--read-with"), ("", "--keep-failed")}
    ours = flags(ctl("compose", *name.split(), "--help").out) - own
    assert ours
    assert ours - flags(real(*name.split(), "--help")) == set()


@pytest.mark.parametrize("words", ["--services", "--volumes", "--profiles", "--images"])
def test_config_lists_what_compose_does(shop: Path, ctl: Ctl, words: str) -> None:
    assert ctl("compose", "config", *words.split()).out.split() == sorted(set(real("config", *words.split()).split()))


def test_compose_reads_the_output_of_config_as_the_same_project(shop: Path, ctl: Ctl) -> None:
    assert ctl("compose", "config", "-o", "../one.yaml").code == 0
    expected = reference_config(shop, [], {})
    assert expected is not None
    assert reference_config(shop, ["-f", "one.yaml"], {}) == expected
