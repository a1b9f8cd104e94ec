"""The doctor's evaluation of hand-written firewalls, compared with what the kernel does to a real DNS query.

Each case has a network namespace of its own, with a replica's namespace behind the bridge.
"""

import contextlib
import socket
import subprocess
from ipaddress import IPv4Interface

import pytest

from cloudless.agent.network import namespaces
from cloudless.agent.network.firewall import diagnosis as firewalls
from cloudless.agent.network.firewall import host_firewall, rulesets
from cloudless.agent.overlay import diagnostics
from cloudless.testing.fabric import require_containerd

pytestmark = pytest.mark.containerd

GATEWAY = IPv4Interface("10.160.1.1/24")
QUERIES = [flow for flow in firewalls.flows("br0", [GATEWAY], uplink="") if flow.hook == "input"]


def sh(command):
    return subprocess.run(command, shell=True, check=True, stdout=subprocess.PIPE, text=True).stdout


def nft(rules, *, policy="accept", other=""):
    base = f"chain input {{ type filter hook input priority 0; policy {policy}; {rules}\n}}"
    return f"nft 'table inet own {{ chain other {{ {other}\n}}\n{base}\n}}'"


@pytest.fixture
def on_host(tmp_path):
    """Runs a function on the host. Its argument sends a query from the replica, and returns whether it arrived."""
    require_containerd()
    host, replica = tmp_path / "host", tmp_path / "replica"

    def udp():
        return socket.socket(socket.AF_INET, socket.SOCK_DGRAM)

    def arrives():
        with udp() as server, namespaces.inside(replica, udp) as client, contextlib.suppress(TimeoutError):
            server.bind((str(GATEWAY.ip), 53))
            server.settimeout(0.2)
            client.sendto(b"query", server.getsockname())
            return server.recv(10) == b"query"
        return False

    def run(body):
        sh(
            f"ip link add br0 up type bridge && ip addr add {GATEWAY} dev br0"
            f" && ip link add out up master br0 type veth peer name eth0 netns {replica}"
            f" && nsenter --net={replica} sh -c 'ip addr add 10.160.1.2/24 dev eth0 && ip link set eth0 up'"
        )
        while not arrives():  # the bridge's port takes a moment to forward
            pass
        body(arrives)

    with contextlib.ExitStack() as stack:
        for path in (host, replica):
            namespaces.create(path)
            stack.callback(namespaces.remove, path)
        yield lambda body: namespaces.inside(host, lambda: run(body))


@pytest.mark.parametrize(
    ("setup", "rule"),
    [
        (nft("tcp dport 22 accept", policy="drop"), "policy drop of inet own input"),
        (nft("ct state vmap { established : accept, invalid : drop }; counter reject"), "reject"),
        (nft('iifname vmap { "lo" : accept, "br0" : jump other }', other="udp dport 1-99 drop"), "udp dport 1-99 drop"),
        (nft("goto other; accept", policy="drop", other="return; accept"), "policy drop"),
        (nft('iifname != "lo" ip saddr 10.0.0.0/8 drop'), "ip saddr 10.0.0.0/8 drop"),
        (nft('iifname "br*" meta l4proto { tcp, udp } th dport 53 accept', policy="drop"), None),
        (nft("jump other; accept", policy="drop", other="return; drop"), None),
        (nft("ip6 saddr != ::1 drop; ip saddr 192.168.0.0/16 drop"), None),
        ("iptables-nft -A INPUT -m comment --comment '-j ACCEPT' -j REJECT", "-j REJECT"),
        ("iptables-nft -A INPUT -i br+ -m conntrack --ctstate NEW -j ACCEPT; iptables-nft -A INPUT -j DROP", None),
        ("iptables-legacy -A INPUT ! -i lo -p udp -m multiport --dports 7,50:60 -j DROP", "--dports 7,50:60"),
    ],
)
def test_the_doctor_agrees_with_the_kernel_and_its_command_works(on_host, setup, rule):
    def body(arrives):
        sh(setup)
        found = firewalls.blockages(rulesets.read(), QUERIES)
        assert arrives() == (rule is None) == (not found)
        for blockage in found:
            assert blockage.certain
            assert rule in blockage.rules[0]
            sh(blockage.command)
        assert arrives()
        assert firewalls.blockages(rulesets.read(), QUERIES) == ()

    on_host(body)


def test_a_rule_that_cannot_be_evaluated_makes_the_finding_uncertain(on_host):
    def body(arrives):
        sh(nft("meta mark 0 accept", policy="drop"))
        assert arrives()
        (blockage,), _ = diagnostics.other_firewalls(["br0"])
        assert not blockage.certain

    on_host(body)


@pytest.mark.parametrize("iptables", ["iptables-nft", "iptables-legacy"])
def test_the_agent_opens_dns_where_input_drops_and_removes_its_rules(on_host, iptables):
    def body(arrives):
        ip6tables = iptables.replace("ip", "ip6")
        sh(f"{iptables} -P INPUT DROP && {ip6tables} -P INPUT DROP")
        assert not arrives()
        for _ in range(2):
            host_firewall.allow_forwarding("br0")
        assert arrives()
        assert sh(f"{iptables} -S INPUT").count("--dport 53") == 2
        assert sh(f"{ip6tables} -S INPUT") == "-P INPUT DROP\n"
        assert diagnostics.other_firewalls(["br0"]) == ((), ())
        host_firewall.remove_rules("br0")
        assert sh(f"{iptables} -S INPUT") == "-P INPUT DROP\n"

    on_host(body)


def test_where_rules_cannot_be_listed_a_drop_policy_is_still_reported(on_host, monkeypatch):
    def body(_):
        sh("nft 'table inet own { chain forward { type filter hook forward priority 0; policy drop; }; }'")
        with monkeypatch.context() as patched:
            patched.setenv("PATH", "/nonexistent")
            assert diagnostics.other_firewalls(["br0"]) == ((), ("inet own forward",))

    on_host(body)
