"""`machine`: its destinations, scripts and decisions. test/hosts/check_fleet.py runs it against real hosts."""

from __future__ import annotations

import fcntl
import io
import os
import socket
from pathlib import Path
from unittest.mock import Mock

import pytest

from cloudless.api.v1 import exposure_pb2, release_pb2
from cloudless.ctl.commands.machine import installation, ports, published_ports, roles, ssh
from cloudless.ctl.commands.machine.survey import Survey
from cloudless.ctl.commands.upgrade import upload
from cloudless.errors import FailedPrecondition, PermissionDenied, Unavailable
from cloudless.host.files import opened
from cloudless.testing import releases
from cloudless.testing.ctl import Ctl

# They run the command here, as a user who is not root and whose login script talks.
PROGRAMS = {
    "ssh": 'echo "$@" >>"$0.log"; for last; do :; done; printf welcome; '
    'SSH_CONNECTION="a 1 10.0.0.7 22" exec sh -c "$last"',
    "id": "echo 1000",
    "sudo": """[ "$2" = -S ] && read -r word && [ "$word" = "it's me" ] || { echo denied >&2; exit 1; }
    shift 4; exec "$@" """,
}


@pytest.fixture
def programs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for name, script in PROGRAMS.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setattr("sys.stdin", io.StringIO("it's me\n"))
    return tmp_path


@pytest.mark.parametrize(
    ("text", "arguments"),
    [
        ("nas", ["--", "nas"]),
        ("me@vps.example.org:2222", ["-p", "2222", "--", "me@vps.example.org"]),
        ("ssh://me@corp@[2001:db8::1]", ["--", "me@corp@2001:db8::1"]),
    ],
)
def test_destinations(text: str, arguments: list[str]) -> None:
    assert ssh.destination(text) == arguments


@pytest.mark.parametrize("text", ["-oProxyCommand=x", "me@-F", "a b", "$(x)", "me@`x`", "a;b", "nas\n", "a" * 300])
def test_a_destination_is_never_an_option_or_a_command(ctl: Ctl, programs: Path, text: str) -> None:
    refused = ctl("machine", "init", "--", text)
    assert (refused.code, "is not an SSH destination" in refused.err) == (2, True)
    assert not (programs / "ssh.log").exists()


def test_secrets_travel_on_standard_input_and_arguments_stay_text(programs: Path) -> None:
    (programs / "file").write_bytes(content := os.urandom(600_000))
    with ssh.connected("nas") as remote:
        assert remote.address == "10.0.0.7"
        assert remote.run('printf "%s|" "$@"; cat', "$(id) 'x'", stdin="a-token") == "$(id) 'x'|a-token"
        remote.upload(programs / "file", lambda sent: None)
        assert Path(remote.directory, "file").read_bytes() == content
        with pytest.raises(FailedPrecondition, match="nas: no space"):
            remote.run("echo no space >&2; exit 1")
    assert not {"a-token", "me"} & set((programs / "ssh.log").read_text().split())


def test_a_wrong_password_and_a_failed_connection_are_reported(programs: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.stdin", io.StringIO("wrong\n"))
    with pytest.raises(PermissionDenied, match="sudo on nas failed: denied"), ssh.connected("nas"):
        pass
    (programs / "sudo").write_text("#!/bin/sh\necho bob is not in the sudoers file. >&2; exit 1\n")
    with pytest.raises(PermissionDenied) as raised, ssh.connected("nas"):
        pass
    assert "password" not in raised.value.remedy
    (programs / "ssh").write_text("#!/bin/sh\nexit 255\n")
    with pytest.raises(Unavailable, match="cannot run commands on nas"), ssh.connected("nas"):
        pass


def test_a_computer_without_sshd_is_led_to_start_and_join(ctl: Ctl, programs: Path) -> None:
    (programs / "ssh").write_text("#!/bin/sh\nexit 255\n")
    refused = ctl("machine", "init", "me@localhost")
    assert refused.code
    assert 0 < refused.err.find("`cloudlessctl start` makes this computer") < refused.err.find("`cloudlessctl join`")


@pytest.mark.parametrize(
    ("machine", "dialled", "resolved", "advertised"),
    [
        (Survey(), "10.0.0.7", "10.0.0.7", []),  # the default follows a change of address
        (Survey(), "pi.local", "10.0.0.7", []),
        (Survey(), "vps.example.org", "203.0.113.5", ["vps.example.org", "10.0.0.7"]),  # behind its provider's NAT
        (Survey(), "127.0.0.1", "127.0.0.1", []),
        (Survey(own_addresses="yes"), "203.0.113.5", "203.0.113.5", []),
        (Survey(coordinator_roots="PEM"), "203.0.113.5", "203.0.113.5", []),
    ],
)
def test_advertised_addresses(machine: Survey, dialled: str, resolved: str, advertised: list[str]) -> None:
    machine = Survey(**{**vars(machine), "outbound_address": "10.0.0.7"})
    assert machine.advertised(dialled=dialled, resolved=[resolved], accepted_at="10.0.0.7") == advertised


def test_only_the_closed_port_is_named() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listening, socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        opened, closed = (f"127.0.0.1:{each.getsockname()[1]}" for each in (listening, bound))
        with pytest.raises(Unavailable) as raised:
            ports.check_from_here([[closed, opened], [closed]], Survey(ufw="yes"))
    assert raised.value.message.endswith(f"at {closed}")
    assert f"sudo ufw allow {closed.split(':')[1]}/tcp" in raised.value.remedy


@pytest.mark.parametrize(("allowances", "copied"), [([], False), (["--replace-key"], True), (["--downgrade"], True)])
def test_an_allowance_replaces_the_installed_release(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, allowances: list[str], *, copied: bool
) -> None:
    releases.tiny_release(tmp_path / "release", releases.new_key(tmp_path))
    monkeypatch.setattr(installation.building, "ensure_release", lambda *_, **__: tmp_path / "release")
    remote, machine = Mock(directory="/copy"), Survey(signed="yes", processor="x86_64")
    target = installation.Installation(Mock(), remote, machine, given=None, scratch=tmp_path, allowances=allowances)
    target.prepare(from_fabric=False)
    target.install("agent")
    assert remote.run.call_args.args[1] == ("/copy/install" if copied else "/opt/cloudless/current/install")


def test_a_full_disk_is_not_reported_as_a_failed_connection(programs: Path) -> None:
    (programs / "mktemp").write_text("#!/bin/sh\nexit 1\n")
    (programs / "mktemp").chmod(0o755)
    with pytest.raises(FailedPrecondition, match="cannot write to /var/tmp on nas"), ssh.connected("nas"):
        pass


def with_releases(*listed: release_pb2.Release) -> Mock:
    return Mock(**{"client.call.return_value": release_pb2.ListReleasesResponse(releases=listed)})


def test_a_release_of_another_key_than_the_fabrics_is_reported(tmp_path: Path) -> None:
    given = releases.tiny_release(tmp_path / "release", releases.new_key(tmp_path))
    own = installation.metadata.key_id(given.root)
    for key, warned in (("other", True), (own, False)):
        app = with_releases(
            release_pb2.Release(current_index=1, keys=[key], files=[{"name": given.bundle("amd64").name}])
        )
        machine = Survey(processor="x86_64")
        options = {"given": tmp_path / "release", "scratch": tmp_path, "allowances": []}
        installation.Installation(app, Mock(), machine, **options).offer_to_fabric()
        assert ("have another key" in str(app.note.call_args_list)) is warned


def test_no_second_key_is_generated_for_a_fabric(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CLOUDLESS_RELEASE_KEY", str(tmp_path / "key.json"))
    app = with_releases(release_pb2.Release(current_index=1))
    upload.require_key(with_releases())
    target = installation.Installation(app, Mock(), Survey(), given=None, scratch=tmp_path, allowances=[])
    monkeypatch.setattr(installation.building, "ensure_release", Mock(side_effect=AssertionError))
    with pytest.raises(FailedPrecondition, match="release key is not in"):
        target.prepare(from_fabric=True)
    (tmp_path / "key.json").touch()
    upload.require_key(app)


def test_a_repeat_waits_for_the_installer_of_an_interrupted_command(programs: Path, monkeypatch) -> None:
    (units := programs / "units").mkdir()
    script = ssh._LOCK.replace("/etc/systemd/system", str(units)).replace("/run/systemd", str(programs))
    monkeypatch.setattr(ssh, "_LOCK", script)
    with opened(units) as installer, ssh.connected("nas") as remote:
        fcntl.flock(installer, fcntl.LOCK_EX)
        finish = Mock(side_effect=lambda: fcntl.flock(installer, fcntl.LOCK_UN))
        with remote.locked(finish):
            finish.assert_called_once()
            fcntl.flock(installer, fcntl.LOCK_EX | fcntl.LOCK_NB)  # the command's own installer can run


@pytest.mark.parametrize(
    ("dialled", "accepted_at", "is_public"),
    [("10.0.0.7", "10.0.0.7", False), ("1.2.3.4", "1.2.3.4", True), ("1.2.3.4", "172.31.0.5", True)],
)
def test_a_machine_behind_its_providers_nat_is_public(dialled: str, accepted_at: str, *, is_public: bool) -> None:
    assert roles.is_off_lan(Mock(remote=Mock(address=accepted_at, host_name=lambda: dialled))) == is_public


def test_published_ports_open_on_a_public_machine_only_with_consent(monkeypatch: pytest.MonkeyPatch) -> None:
    port = {"type": "port", "audience_kind": "anyone", "address": "port 5432"}
    app = Mock(**{"client.call.return_value": exposure_pb2.ListExposuresResponse(exposures=[port])})
    monkeypatch.setattr("sys.stdin", Mock(isatty=lambda: True))
    monkeypatch.setattr(published_ports.questions, "agrees", lambda *_: False)
    closed, asked_for = (f"network.cloudless.io/node-ports={value}" for value in ("false", "true"))
    assert published_ports.labels_for(app, "vps", ["a=b"], is_public=True, keeps_closed=True) == ("a=b", closed)
    assert published_ports.labels_for(app, "vps", [asked_for], is_public=True, keeps_closed=True) == (asked_for,)
    assert published_ports.labels_for(app, "pi", [], is_public=False, keeps_closed=False) == ()
    assert "Anyone who reaches pi can then use port 5432" in app.note.call_args.args[0]
    with pytest.raises(FailedPrecondition, match="vps was not added"):
        published_ports.labels_for(app, "vps", [], is_public=True, keeps_closed=False)
