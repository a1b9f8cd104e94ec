"""`cloudlessctl join`: the printed command works in a plain shell, and only the installer sees the token."""

from __future__ import annotations

import json
import platform
import re
import subprocess
import tarfile
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import jwt
import pytest
import segno

from cloudless import __version__, build
from cloudless.ctl.commands import join
from cloudless.ctl.commands.join import qr_code
from cloudless.ctl.commands.machine.installation import Installation
from cloudless.ctl.commands.machine.survey import Survey
from cloudless.ctl.commands.upgrade import supply
from cloudless.ctl.commands.upgrade.upload import upload
from cloudless.release import building, metadata, signing
from cloudless.testing.control import Control
from cloudless.testing.ctl import Ctl
from cloudless.testing.missing import require_program
from cloudless.testing.releases import divide, tiny_release

HERE = metadata.this_architecture()
(OTHER,) = set(metadata.ARCHITECTURES) - {HERE}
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


@pytest.fixture
def laptop(ctl: Ctl, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[tuple[list[str], bool]]:
    """A computer whose builds are tiny, with a fabric that counts as reachable. Returns the builds so far."""
    builds = []

    def ensure_release(architectures: list[str], _: object, *, for_servers: bool) -> Path:
        builds.append((architectures, for_servers))
        return release(tmp_path / "built", architectures, key=signing.key_path(), light=not for_servers)

    monkeypatch.setenv("CLOUDLESS_RELEASE_KEY", str(tmp_path / "key.json"))
    monkeypatch.setattr(building, "ensure_release", ensure_release)
    monkeypatch.setattr(join, "check_reachable", lambda _: None)
    return builds


def release(directory: Path, architectures: list[str], *, key: Path, light: bool = False, built: str = "") -> Path:
    tiny_release(directory, signing.ensure_key(key), __version__, architectures=architectures)
    if light:
        (directory / metadata.LIGHT).write_text("light")
    signing.sign(directory, signing.load_key(key), version=__version__, build=built or build.version())
    return directory


def give(ctl: Ctl, directory: Path) -> None:
    with closing(ctl.app()) as app:
        upload(app, directory, current=True)


def test_a_fabric_on_loopback_gets_no_command_and_no_build(ctl: Ctl, control: Control) -> None:
    refused = ctl("join")
    assert (refused.code != 0, refused.out, control.tokens) == (True, "", {})
    assert "cloudlessctl start" in refused.err


def test_a_fabric_without_a_release_gets_one_before_its_command(ctl: Ctl, laptop) -> None:
    assert (ctl("join", "--ttl", "soon").code, laptop) == (2, [])
    for _ in range(2):
        shown = ctl("join")
        assert ("/j/" in shown.out, "deployments/install" in shown.out) == (True, False), shown.err
    assert laptop == [([HERE], False)]
    assert f"first run `cloudlessctl join --arch {OTHER}`" in shown.err


@pytest.mark.parametrize("light", [True, False])
def test_the_other_architecture_is_built_like_the_first(ctl: Ctl, laptop, tmp_path: Path, *, light: bool) -> None:
    give(ctl, release(tmp_path / "first", [HERE], key=tmp_path / "key.json", light=light))
    assert (ctl("join").code, laptop) == (0, [])
    assert "first run" not in ctl("join", "--arch", OTHER).err
    assert laptop == [([OTHER], not light)]


@pytest.mark.parametrize(
    ("key", "built", "cause"), [("other.json", "", "release key is not in"), ("key.json", "0.0.1+1", "version 0.0.1+1")]
)
def test_a_command_for_one_architecture_says_so(ctl: Ctl, laptop, tmp_path: Path, key, built, cause) -> None:
    give(ctl, release(tmp_path / "first", [OTHER], key=tmp_path / key, built=built))
    shown = ctl("join")
    assert (shown.code, laptop, "/j/" in shown.out) == (0, [], True)
    assert (cause in shown.err, f"--arch {HERE}" in shown.err) == (True, True), shown.err
    refused = ctl("join", "--arch", HERE)
    assert (refused.code != 0, refused.out, cause in refused.err) == (True, "", True)
    assert (tmp_path / "key.json").exists() == (key == "key.json")


def test_no_node_gets_another_version_than_its_coordinators(ctl: Ctl, control: Control, laptop, monkeypatch) -> None:
    monkeypatch.setattr(supply, "__version__", "99.0.0")
    refused = ctl("join", "-o", "json")
    assert (refused.code != 0, "command" in refused.out, control.tokens, laptop) == (True, False, {}, [])
    assert f"no release that a new {HERE} device could install" in refused.out + refused.err


def test_a_server_gets_the_c_extensions_and_only_the_nodes_part(ctl: Ctl, laptop, tmp_path, monkeypatch) -> None:
    here, key = metadata.this_architecture(), tmp_path / "key.json"
    give(ctl, release(tmp_path / "first", [here], key=key, light=True))
    whole = divide(release(tmp_path / "whole", [here], key=key), signing.load_key(key))
    builds = [tmp_path / "whole"]
    monkeypatch.setattr(building, "ensure_release", lambda *_, **__: builds.pop())
    for name in ("built", "downloaded"):
        (tmp_path / name).mkdir()
        remote, machine = Mock(), Survey(processor=platform.machine())
        with closing(ctl.app()) as app:
            target = Installation(app, remote, machine, given=None, scratch=tmp_path / name, allowances=[])
            target.prepare(from_fabric=True, only_node=True)
        *_, copied = (call.args[0] for call in remote.upload.call_args_list)
        assert copied.name.endswith(".node.tgz")
        whole.check_file(copied)


@pytest.mark.parametrize("system", ["linux", "macos"])
def test_the_command_has_fewer_than_300_characters(ctl: Ctl, laptop, system: str) -> None:
    line = ctl("join", "a-node-with-a-long-name", "--dedicated", "--label", "a=b", "--system", system).out.rstrip()
    longest, count = re.subn(r"https://[^/]+", "https://192.168.100.200:8443", line)
    assert (count, len(longest) < 300, line[0]) == (1, True, " ")


def test_a_lasting_command_has_the_token(ctl: Ctl, control: Control, laptop) -> None:
    shown = ctl("join", "pi-1", "--zone", "garage", "--ttl", "2h")
    # a leading space keeps the line out of the shell's history, if so configured
    assert (shown.code, shown.out[0], shown.out.count("\n")) == (0, " ", 1)
    (token,) = re.findall(r"printf %s (eyJ[\w.-]+)", shown.out)
    (made,) = control.tokens.values()
    assert token_id(token) == made.id
    assert (made.node_pattern, made.zone, made.max_uses) == ("pi-1", "garage", 1)
    assert made.expires_at_ms - made.created_at_ms == 2 * 3_600_000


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


def test_a_terminal_shows_a_command_for_each_system_and_a_pipe_gets_one(ctl: Ctl, laptop, monkeypatch) -> None:
    piped = ctl("join", "air")
    assert (len(piped.out.splitlines()), "/j/" in piped.out, "PowerShell" in piped.err) == (1, True, False)
    shown = json.loads(ctl("join", "air", "--dedicated", "--system", "windows", "-o", "json").out)
    assert list(shown["commands"]) == ["linux", "macos", "windows"]
    assert shown["command"] == shown["commands"]["windows"]
    assert shown["command"].endswith("@('--name=air','--dedicated')}")
    assert "+md&&" in shown["commands"]["macos"]
    monkeypatch.setattr(join, "sys", Mock())  # whose standard output is a terminal
    shown = ctl("join", "--own").err
    assert re.search(r"on a Mac, in Terminal:\n .*\+m&&.*\n\n.*in PowerShell:\n &\{.*\}\n$", shown)


def test_the_token_says_whether_the_machine_is_ones_own(ctl: Ctl, laptop, monkeypatch) -> None:
    def answer(*flags: str) -> str | None:
        return json.loads(ctl("join", *flags, "-o", "json").out)["token"].get("labels", {}).get("cloudless.dev/own")

    assert [answer(), answer("--own"), answer("--no-own")] == [None, "true", "false"]
    assert [answer("--dedicated"), answer("--dedicated", "--no-own")] == ["true", "false"]
    monkeypatch.setattr(join, "sys", Mock())  # a terminal
    monkeypatch.setattr(join.questions, "agrees", Mock(side_effect=[True, False]))
    assert [answer(), answer(), answer("--own")] == ["true", "false", "true"]


def test_a_mac_gets_an_arm64_release_and_cannot_join_with_an_archive(ctl: Ctl, laptop) -> None:
    assert ctl("join", "--system", "macos", "--archive", "file:///a.tar.gz").code == 2
    assert (ctl("join", "--system", "macos").code, laptop) == (0, [(["arm64"], False)])
