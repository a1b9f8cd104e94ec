"""`cloudlessctl join`: the printed command works in a plain shell, and only the installer sees the token."""

from __future__ import annotations

import json
import subprocess
import tarfile
from pathlib import Path

import jwt
import pytest
import segno

from cloudless.ctl.commands.join import qr_code
from cloudless.testing.control import Control
from cloudless.testing.ctl import Ctl
from cloudless.testing.missing import require_program

# A stand-in for the installer.
TELLS = '#!/bin/sh\nprintf "%s|" "$0" "$@"; cat\n'


def program(path: Path, text: str) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(0o755)
    return path


def run(line: str, folder: Path) -> str:
    return subprocess.run(["sh"], input=line, cwd=folder, capture_output=True, text=True, check=True).stdout


def token_id(text: str) -> str:
    return jwt.decode(text, options={"verify_signature": False})["jti"]


def test_join_command_pipes_the_token_to_the_installer(ctl: Ctl, control: Control, tmp_path: Path) -> None:
    program(tmp_path / "cloudless" / "deployments" / "install", TELLS)
    shown = ctl("join", "pi-1", "--zone", "garage")
    assert shown.code == 0
    # a leading space keeps the line out of the shell's history, if so configured
    assert shown.out.startswith(" printf")
    assert shown.out.count("\n") == 1
    said, _, token = run(shown.out, tmp_path).rpartition("|")
    assert said == "cloudless/deployments/install|--role|agent|--name|pi-1|--join-token-file|-"
    (made,) = control.tokens.values()
    assert token_id(token) == made.id
    assert (made.node_pattern, made.zone, made.max_uses) == ("pi-1", "garage", 1)
    assert made.expires_at_ms - made.created_at_ms == 15 * 60_000


@pytest.mark.parametrize("name", ["pi-*", "-", "Pi"])
def test_join_rejects_an_invalid_node_name(ctl: Ctl, control: Control, name: str) -> None:
    """A token accepts name patterns, but the installer needs an exact name."""
    refused = ctl("join", "--", name)
    assert (refused.code, refused.out, control.tokens) == (2, "", {})
    assert refused.err.startswith(f"error: {name!r} is not a valid name\nhint: ")


def test_join_command_downloads_the_archive(ctl: Ctl, tmp_path: Path) -> None:
    require_program("curl")
    installer = program(tmp_path / "tree" / "deployments" / "install", TELLS)
    with tarfile.open(tmp_path / "it's.tar.gz", "w:gz") as archive:
        archive.add(installer, "cloudless-0.1.0/deployments/install")
    (tmp_path / "device").mkdir()
    shown = json.loads(ctl("join", "--archive", f"file://{tmp_path}/it's.tar.gz", "-o", "json").out)
    said, _, token = run(shown["command"], tmp_path / "device").rpartition("|")
    assert said.endswith("|--role|agent|--join-token-file|-")
    assert token_id(token) == shown["token"]["id"]
    assert shown["token"]["nodePattern"] == "*"


def test_a_terminal_that_is_wide_enough_shows_a_qr_code() -> None:
    width = segno.make_qr("x" * 700, error="l", boost_error=False).symbol_size(border=2)[0]
    drawn = qr_code("x" * 700, columns=width).splitlines()
    assert {len(line) for line in drawn} == {width}
    assert qr_code("x" * 700, columns=width - 1) == f"# widen the terminal to {width} columns to see it as a QR code"
