"""`machine trust`, and what `machine add --new-identity` decides."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import Mock

import pytest

from cloudless.api.v1 import control_pb2, upgrade_pb2
from cloudless.ctl.commands.machine import identity, ssh, trust
from cloudless.ctl.commands.machine.survey import Survey
from cloudless.errors import AlreadyExists, FailedPrecondition, NotFound
from cloudless.problems.model import Facts
from cloudless.problems.rules import versions
from cloudless.release import metadata, signing
from cloudless.testing.ctl import Ctl


class Local:
    """Runs a machine's scripts here, on the pin in its directory."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def run(self, script: str, *_: str, stdin: str) -> str:
        command = ["sh", "-c", script, "sh", self._directory / "root.json", self._directory]
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
        if done.returncode:
            raise FailedPrecondition(done.stderr, reason="RemoteFailed")
        return done.stdout


def signed_by(key: signing.Key, directory: Path) -> metadata.Release:
    directory.mkdir()
    return signing.sign(directory, key, version="9.0.0", build="9.0.0")


def test_machines_refuse_the_stolen_key_and_its_successors(
    ctl: Ctl, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    @contextmanager
    def connected(host: str) -> Iterator[Local]:
        yield Local(tmp_path / host)

    stolen, own = signing.ensure_key(tmp_path / "stolen.json"), tmp_path / "own.json"
    monkeypatch.setattr(ssh, "connected", connected)
    monkeypatch.setattr(signing, "key_path", lambda: own)
    for host in ("vps", "pi", "bare"):
        (tmp_path / host).mkdir()
    for host in ("vps", "pi"):
        (tmp_path / host / "root.json").write_bytes(stolen.root)
    own.write_bytes(stolen.path.read_bytes())  # restored from a backup
    assert "add --new-key" in ctl("machine", "trust", "vps").err

    done = ctl("machine", "trust", "--new-key", "vps", "bare", "pi")
    assert (done.code, done.out.count("now trusts only"), "bare still trusts" in done.err) == (1, 2, True)
    pin = (tmp_path / "pi/root.json").read_bytes()
    signed_by(signing.load_key(own), tmp_path / "mine").verify(pin)
    for number, key in enumerate((stolen, signing.rotate_key(stolen.path))):
        with pytest.raises(metadata.ReleaseRefused, match="not signed by the pinned key"):
            signed_by(key, tmp_path / f"theirs{number}").verify(pin)
    assert trust.PIN.partition(";")[0] in ctl("machine", "trust", "--print").out


def test_machines_with_another_key_are_a_problem() -> None:
    def causes(release: str, **pinned: list[str]) -> list[str]:
        keys = [upgrade_pb2.TrustedKey(key_id=key, machines=names) for key, names in pinned.items()]
        answer = upgrade_pb2.GetUpgradeResponse(trusted_keys=keys, release_key_id=release)
        return [each.cause for each in versions.problems(Facts(0, upgrade=answer))]

    assert causes("old", old=["node/pi"]) == causes("", old=["node/pi"]) == []
    assert causes("new", new=["node/vps"], old=["node/pi"]) == [
        "release keys differ: node/vps trusts new; node/pi trusts old; new machines get new"
    ]
    assert causes("old", new=["node/pi"]) == ["release keys differ: node/pi trusts new; new machines get old"]


@pytest.mark.parametrize(
    ("name", "node", "forgets"),
    [
        ("new", "member", True),
        ("", "removed", True),
        ("pi", "member", False),
        ("pi", "cloned", None),
        ("", "member", None),
    ],
)
def test_a_machine_forgets_its_node_once(
    name: str, node: str, forgets: bool | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    view = control_pb2.NodeView(refused={"at_ms": 1} if node == "cloned" else None)
    monkeypatch.setattr(identity, "exact_node", Mock(side_effect=NotFound("gone") if node == "removed" else [view]))
    target = Mock(machine=Survey(node="pi", node_key="yes"))
    if forgets is None:
        with pytest.raises(AlreadyExists):
            identity.renew(Mock(), target, name)
    else:
        identity.renew(Mock(), target, name)
    assert (target.forget_node.called, target.machine.node) == ((True, "") if forgets else (False, "pi"))
    assert target.machine.node_name() == (name or "pi")
