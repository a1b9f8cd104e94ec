"""What `start` says of ports and firewalls, and how a client without a fabric learns of it."""

import base64
import os
import subprocess
from unittest.mock import Mock

import pytest

from cloudless import contexts
from cloudless.agent.cli.firewall import blocking
from cloudless.agent.network.firewall.rulesets import of_iptables
from cloudless.ctl.app import App
from cloudless.ctl.commands.local import command, computer, reach
from cloudless.ctl.commands.machine.layout import Layout
from cloudless.ctl.commands.machine.preflight import Plan
from cloudless.ctl.commands.machine.survey import Survey
from cloudless.ctl.main import run
from cloudless.errors import FailedPrecondition


def ports(coordinator="", **roles):
    plan = Plan.of(Survey(coordinator_file=base64.b64encode(coordinator.encode()).decode()), now_s=0)
    return reach.open_ports(plan, **{"is_ingress": False, "is_gateway": False} | roles)


def test_the_named_ports_follow_the_settings_and_leave_out_loopback():
    usual = {port.rule for port in ports()}
    changed = {port.rule for port in ports("listen: {api: ':9443', member: '127.0.0.1:8444', http: '[::1]:8441'}")}
    assert (usual - changed, changed - usual) == ({"8443/tcp", "8443/udp", "8444/tcp"}, {"9443/tcp", "9443/udp"})
    assert {port.number for port in ports(is_ingress=True, is_gateway=True) if port.rule not in usual} == {
        80,
        443,
        8447,
    }


@pytest.mark.parametrize(
    ("files", "active", "opening"),
    [
        ({}, "", None),
        ({"ufw/ufw.conf": "ENABLED=no"}, "", None),
        ({"ufw/ufw.conf": "ENABLED=yes", "default/ufw": 'DEFAULT_INPUT_POLICY="ACCEPT"'}, "", None),
        (
            {"ufw/ufw.conf": "ENABLED=yes"},
            "",
            "sudo ufw allow 8442/tcp && sudo ufw allow 8443/tcp && sudo ufw allow 8443/udp",
        ),
        ({}, "firewalld", "sudo firewall-cmd --permanent --add-port=8443/udp --add-port=5353/udp && "),
        ({"nftables.conf": "policy accept;"}, "nftables", None),
        ({"nftables.conf": "policy drop;"}, "nftables", "sudo nft insert rule inet filter input tcp dport 8442 accept"),
    ],
)
def test_an_ordinary_user_learns_which_firewall_is_on(tmp_path, files, active, opening):
    programs = {"pkcheck": ":", "firewall-cmd": "case $1 in */tcp) echo yes ;; *) echo no ;; esac"}
    found = firewalls(tmp_path, files | programs, active=active)
    assert [opening in each.remedy for each in found] == ([True] if opening else [])


def test_firewalld_is_not_asked_if_that_needs_an_administrator(tmp_path):
    programs = {"pkcheck": "exit 2", "firewall-cmd": f": >{tmp_path}/prompted; exit 253"}
    (found,) = firewalls(tmp_path, programs, active="firewalld")
    assert not (tmp_path / "prompted").exists()
    assert "only an administrator can see" in found.text
    assert found.remedy.startswith("if other devices cannot join, run: sudo firewall-cmd --permanent --add-port=8442")


def firewalls(tmp_path, files, *, active):
    """Returns the warnings for a user whose /etc and programs are these files, and whose service `active` runs."""
    for name, text in (files | {"systemctl": f'[ "$3" = "{active}" ]'}).items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)

    class Device:
        def attempt(self, script, *arguments):
            argv = ["sh", "-c", script.replace("/etc/", f"{tmp_path}/"), "sh", *arguments]
            done = subprocess.run(argv, capture_output=True, text=True, env={"PATH": f"{tmp_path}:{os.defpath}"})
            return done.returncode, done.stdout

    return list(reach.firewalls(Device(), Survey(Layout.of_user(tmp_path)), ports()))


def test_root_learns_exactly_which_ports_are_blocked():
    listing = "-P INPUT DROP\n-A INPUT -p tcp -m tcp --dport 8443 -j ACCEPT\n"
    assert list(blocking([of_iptables("iptables", listing)], "wlan0", ["8442/tcp", "8443/tcp"])) == [
        "iptables\t8442/tcp\tiptables -I INPUT -i wlan0 -p tcp --dport 8442 -j ACCEPT\n"
    ]


def test_an_installation_keeps_its_kind(tmp_path, monkeypatch):
    system, own = Layout(*(str(tmp_path / name) for name in ("opt", "etc", "lib"))), Layout.of_user(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(computer, "SYSTEM", system)
    assert (computer.layout_of(wants_root=False), computer.layout_of(wants_root=True)) == (own, system)
    os.makedirs(own.settings)
    (settings := tmp_path / own.settings / "coordinator.yaml").touch()
    with pytest.raises(FailedPrecondition, match="would be a second one"):
        computer.layout_of(wants_root=True)
    os.makedirs(system.settings)
    settings.rename(tmp_path / "etc/agent.yaml")
    assert computer.layout_of(wants_root=False) == system


@pytest.mark.parametrize(
    "words", ["join", "map /etc/passwd -- wc", "get nodes", "doctor", "console", "config get-contexts", "upgrade"]
)
def test_a_client_without_a_fabric_leads_to_start(tmp_path, capsys, words):
    run(words.split(), App(environment={"CLOUDLESS_CONFIG": str(tmp_path / "none.yaml")}))
    assert "cloudlessctl start" in "".join(capsys.readouterr())


def test_under_sudo_the_hint_first_names_the_users_own_contexts():
    assert "without sudo" in contexts.first_steps({"SUDO_USER": "me"})
    assert "sudo" not in contexts.first_steps({})


def test_a_joined_computer_applies_or_names_each_flag(tmp_path, monkeypatch, capsys):
    device = Mock(**{"attempt.return_value": (0, "")})
    target = Mock(machine=Survey(node="pc"), remarks=[])
    monkeypatch.setattr(command, "leave_sudo", lambda app: True)
    monkeypatch.setattr(command, "Computer", lambda *_, **__: device)
    monkeypatch.setattr(command, "LocalInstallation", lambda *_, **__: target)
    environment = {"CLOUDLESS_CONFIG": str(tmp_path / "none.yaml")}
    assert run(["start", "--no-ingress", "--advertise", "pc.lan"], App(environment=environment)) == 0
    assert (capsys.readouterr().err.count("changes nothing"), target.install.called) == (2, False)
    assert run(["start", "--http-port", "8080", "--advertise", "pc.lan"], App(environment=environment)) == 0
    assert ":8080" in device.run.call_args.kwargs["stdin"]
    target.install.assert_called_once_with("agent")
