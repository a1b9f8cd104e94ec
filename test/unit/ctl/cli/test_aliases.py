"""The help lists commands by task under their current names, and earlier names keep working."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest
import typer

from cloudless.coordinator.access.core import lineage
from cloudless.ctl.aliases import ALIASES, respelt
from cloudless.ctl.cli.tree import TOP, Group, root
from cloudless.ctl.resources.replica.resource import REPLICA
from cloudless.testing.ctl import Ctl

ROOT = Path(__file__).parents[4]
GOLDEN = ROOT / "test/golden/tables/backup-1.hex"
# Their remedies are part of the replicated state, which must be equal on coordinators of different releases.
REPLICATED = {
    "cloudless/resources/serviceaccount/model.py",
    "coordinator/access/api_tokens/state.py",
    "coordinator/access/core/lineage.py",
    "coordinator/fsm/apply/nodes.py",
    "coordinator/network/devices/rights.py",
    "coordinator/volumes/snapshots/external/imports.py",
}


def listed(text: str) -> list[str]:
    return re.findall(r"^  ([a-z0-9][a-z-]*)  +[A-Z]", text, re.MULTILINE)


def options(text: str) -> str:
    return text.partition("\nOptions:\n")[2]


def test_first_screen_shows_how_to_install_deploy_run_a_batch_and_diagnose(ctl: Ctl, monkeypatch) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    shown = ctl("--help").out
    first = "\n".join(shown.splitlines()[:25])
    for words in ("start", "join", "compose up", "domain add", "map", "doctor"):
        assert f"  cloudlessctl {words}" in first
    assert "`machine init`" in first
    assert max(map(len, shown.splitlines())) <= 80
    assert listed(shown) == list(TOP)
    assert re.findall(r"^(\S.*):$", shown, re.MULTILINE)[-1] == "Options"


@pytest.mark.parametrize("name", ["backup", "user"])
def test_every_command_of_a_group_with_headings_is_under_one(ctl: Ctl, name: str) -> None:
    group = root.get_command(typer.Context(root), name)
    assert isinstance(group, Group)
    assert sorted(listed(ctl(name, "--help").out)) == sorted({*group.commands, *group.lazy})


@pytest.mark.parametrize("alias", ALIASES)
def test_alias_runs_but_is_neither_listed_nor_completed(ctl: Ctl, alias: str) -> None:
    *group, word = alias.split()
    *current_group, current_word = ALIASES[alias].current.split()
    old, new = ctl(*group, word, "--help"), ctl(*current_group, current_word, "--help")
    assert (old.code, new.code) == (0, 0)
    assert ALIASES[alias].own or options(old.out) == options(new.out)
    assert current_word in listed(ctl(*current_group, "--help").out)
    assert current_word in ctl.complete(*current_group, "")
    hidden = alias.split()[:1] if group and group[0] not in TOP else alias.split()
    assert hidden[-1] not in listed(ctl(*hidden[:-1], "--help").out) + ctl.complete(*hidden[:-1], "")


def test_top_accepts_every_short_name_of_replicas() -> None:
    assert {alias for alias in ALIASES if alias.startswith("top ")} == {f"top {each}" for each in REPLICA.short}


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("tokn", "node token"),
        ("cluster bakup", "backup save-fabric"),
        ("auth whoam", "user whoami"),
        ("deploy", "compose up"),
    ],
)
def test_misspelt_alias_suggests_the_current_name(ctl: Ctl, typed: str, meant: str) -> None:
    assert f"did you mean `cloudlessctl {meant}`?" in ctl(*typed.split()).err


def test_messages_name_no_alias() -> None:
    """Scripts that run the program of an installed release, which may be older, name it by its path."""
    pattern = rf"(^|[ `\"'])cloudlessctl ({'|'.join(ALIASES)})([ `\"']|$)"
    sources = ("agent", "cloudless", "console", "coordinator", "ctl", "deployments/install", "examples", "sdk")
    found = subprocess.run(["grep", "-rnIE", pattern, *sources], cwd=ROOT, capture_output=True, text=True, check=False)
    assert {line.partition(":")[0] for line in found.stdout.splitlines()} == REPLICATED


def test_a_revoked_credential_is_told_the_current_command_in_every_client() -> None:
    assert "`cloudlessctl user restore-access`" in lineage.revoked("key-1", "ada").remedy


def test_a_replicated_remedy_is_shown_with_current_names() -> None:
    text = "see `cloudlessctl auth token list`, cloudlessctl token create, or cloudlessctl backup restore-files"
    assert respelt(text) == text.replace("auth token", "user token").replace("ctl token", "ctl node token")


@pytest.mark.parametrize("name", ["missing.backup", "copies/missing.backup"])
def test_restore_fabric_asks_for_no_key_when_a_backup_file_is_missing(ctl: Ctl, name: str, monkeypatch) -> None:
    def unknown(*_: object) -> None:
        raise OSError("unknown host")

    monkeypatch.setattr("socket.getaddrinfo", unknown)
    old, new = ctl("cluster", "restore", name, "--check"), ctl("backup", "restore-fabric", name, "--check")
    assert (new.code, new.err) == (old.code, old.err)
    assert name in new.err


def test_restore_fabric_takes_a_backup_file(ctl: Ctl, tmp_path: Path, monkeypatch) -> None:
    from cloudless.ctl.commands.backup.recovery_sources import is_backup_file

    monkeypatch.chdir(tmp_path)
    Path("monday").write_bytes(bytes.fromhex(GOLDEN.read_text()))
    Path("vps1").write_text("notes on the node of this name")
    assert not is_backup_file("vps1")
    old, new = ctl("cluster", "restore", "monday", "--check"), ctl("backup", "restore-fabric", "monday", "--check")
    assert (new.code, new.out) == (0, old.out)
    assert ctl("backup", "restore-fabric", "monday", "--data-dir", "new").code == 0
    assert any(Path("new").iterdir())
    assert "restored alone" in ctl("backup", "restore-fabric", "monday", "vps1", "--check").err
