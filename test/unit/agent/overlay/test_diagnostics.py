"""Diagnoses of a node's overlay problems, and the collection of the facts behind them."""

from dataclasses import replace
from ipaddress import IPv4Network

import pytest

from cloudless.agent.device.system import System
from cloudless.agent.overlay import diagnostics
from cloudless.core.overlay import diagnosis, paths
from cloudless.core.overlay.diagnosis import Facts, PathProbe, Server
from cloudless.core.overlay.paths import Kind, Nat, Path
from cloudless.findings import OK, PROBLEM, WARNING

REPLICAS = IPv4Network("10.160.0.0/11")
WELL = Facts(
    others=3,
    port=8445,
    port_wanted=8445,
    nat=Nat.CONE,
    outside=("203.0.113.7:8445",),
    servers=(Server("198.51.100.1:8443", True, True), Server("198.51.100.2:3478", False, False)),
    ways=(PathProbe("n2", Kind.DIRECT, line_bytes=1500), PathProbe("n3", Kind.RELAYED), PathProbe("n4", Kind.PUNCHED)),
    fabric=(REPLICAS,),
    foreign=((IPv4Network("10.0.0.0/8"), "tun0"), (IPv4Network("192.168.1.0/24"), "eth0")),
)


def test_healthy_overlay_has_no_problems():
    found = diagnosis.examine(WELL)
    assert {each.level for each in found} == {OK}
    assert {each.remedy for each in found} == {""}
    told = {each.check: each.text for each in found}
    assert told["peers"] == "reached: 1 directly, 1 by hole punching, 1 through a relay"
    assert "203.0.113.7:8445" in told["nat"]


@pytest.mark.parametrize(
    ("change", "level", "check", "words"),
    [
        ({"why_not": "/dev/net/tun: No such file or directory"}, PROBLEM, "overlay", "/dev/net/tun"),
        ({"why_not": "switched off", "port_wanted": 0}, WARNING, "overlay", "switched off"),
        ({"port": 40001}, WARNING, "port", "40001/udp"),
        ({"nat": Nat.SYMMETRIC}, WARNING, "nat", "symmetric"),
        ({"nat": Nat.UNSEEN}, WARNING, "nat", "unknown"),
        ({"servers": (Server("c1:8443", True, False),)}, PROBLEM, "coordinators", "no answer over UDP from c1:8443"),
        (
            {"servers": (Server("c1:8443", True, False), Server("c2:8443", True, True))},
            WARNING,
            "coordinators",
            "c1:8443",
        ),
        (
            {"ways": (PathProbe("n2", None, "none of 1.2.3.4:5 answers"),)},
            PROBLEM,
            "peers",
            "no path to n2: none of 1.2.3.4:5",
        ),
        (
            {"ways": (PathProbe("n2", None, "silence"),), "away": frozenset({"n2"})},
            WARNING,
            "peers",
            "no path to n2, which",
        ),
        ({"ways": (PathProbe("n2", Kind.DIRECT, whole=False),)}, PROBLEM, "mtu", "1280 bytes do not arrive at n2"),
        ({"ways": (PathProbe("n2", Kind.DIRECT, line_bytes=1320),)}, WARNING, "mtu", "is 1320 bytes"),
        ({"forwards": False}, PROBLEM, "forwarding", "IP forwarding is disabled"),
        ({"closed": ("inet filter forward",), "links": ("br0", "br0-m")}, WARNING, "firewall", "inet filter forward"),
        ({"nftables": "nft is not installed"}, PROBLEM, "nftables", "not installed"),
        (
            {"foreign": ((IPv4Network("10.160.3.0/24"), "docker0"),)},
            PROBLEM,
            "routes",
            "10.160.3.0/24 on docker0 overlaps",
        ),
    ],
)
def test_each_fault_is_diagnosed_with_a_remedy(change, level, check, words):
    (found,) = [each for each in diagnosis.examine(replace(WELL, **change)) if each.level != OK]
    assert (found.level, found.check) == (level, check)
    assert words in found.text
    assert found.remedy


@pytest.mark.parametrize(
    ("skew_ms", "level"),
    [(0, OK), (-4_900, OK), (120_000, WARNING), (-120_000, WARNING), (-400_000, PROBLEM), (9 * 3_600_000, PROBLEM)],
)
def test_clock_skew_is_reported_once_certificates_look_invalid(skew_ms, level):
    assert diagnosis.of_clock(skew_ms).level == level


OWN, PORT = ["192.168.1.7"], 8445


@pytest.mark.parametrize(
    ("seen", "kind"),
    [
        ([], Nat.UNSEEN),
        ([("192.168.1.7", 8445)], Nat.NONE),
        ([("127.0.0.1", 8445)], Nat.NONE),
        ([("1.2.3.4", 8445)], Nat.UNCLEAR),
        ([("1.2.3.4", 8445), ("192.168.1.7", 8445)], Nat.UNCLEAR),
        ([("1.2.3.4", 5000), ("1.2.3.4", 5000)], Nat.CONE),
        ([("1.2.3.4", 5000), ("1.2.3.4", 5001)], Nat.SYMMETRIC),
    ],
)
def test_the_kind_of_a_nat_follows_from_what_several_servers_see(seen, kind):
    assert paths.nat(seen, own=OWN, port=PORT) is kind


def test_path_kind_is_direct_punched_or_relayed():
    nat = ("1.2.3.4",)
    assert paths.kind(Path("1.2.3.4", 5), nat_addresses=nat) is Kind.PUNCHED
    assert paths.kind(Path("192.168.1.7", 5), nat_addresses=nat) is Kind.DIRECT
    assert paths.kind(Path("1.2.3.4", 5, b"alias"), nat_addresses=nat) is Kind.RELAYED


def test_routes_of_agents_on_this_machine_are_not_foreign(tmp_path):
    routes = [
        ("eth0", "00000000", "0101A8C0", "00000000"),
        ("cl1", "0000A00A", "00000000", "00FFFFFF"),  # 10.160.0.0/24
        ("cl2", "0001A00A", "00000000", "00FFFFFF"),
        ("cl2-m", "0000A00A", "00000000", "0000E0FF"),
        ("docker0", "0003A00A", "00000000", "00FFFFFF"),
    ]
    lines = [f"{link}\t{to}\t{via}\t0001\t0\t0\t0\t{mask}\t0\t0\t0" for link, to, via, mask in routes]
    (tmp_path / "proc/net").mkdir(parents=True)
    (tmp_path / "proc/net/route").write_text("\n".join(["Iface", *lines]))
    here = replace(System.here(), root=tmp_path)
    assert diagnostics.foreign_routes(here, own=("cl1", "cl1-m")) == ((IPv4Network("10.160.3.0/24"), "docker0"),)
