"""A workload's host name, /etc/hosts and resolver settings: their validation, and the files that result."""

from __future__ import annotations

from pathlib import Path

import pytest

from cloudless.agent.runtime.containerd.sandbox import sandbox_names
from cloudless.agent.runtime.containerd.sandbox.sandbox_files import Directories
from cloudless.agent.runtime_api import Sandbox
from cloudless.core.rules.host_name import host_name_violations
from cloudless.core.spec import DnsConfig, HostAlias, WorkloadSpec

OWN = "nameserver 10.160.0.1\nsearch shop.svc.cloudless svc.cloudless\noptions ndots:2 edns0\n"


@pytest.mark.parametrize(
    ("spec", "path"),
    [
        (WorkloadSpec(hostname="Mail_1.example.com", domainname="example.com", subdomain="db"), ""),
        (WorkloadSpec(hostname="a\nb"), "spec.hostname"),
        (WorkloadSpec(hostname="a." * 32 + "a"), "spec.hostname"),
        (WorkloadSpec(subdomain="a.b"), "spec.subdomain"),
        (WorkloadSpec(host_aliases=(HostAlias("fe80::1%a\nb", ("a",)),)), "spec.hostAliases[0].ip"),
        (WorkloadSpec(host_aliases=(HostAlias("self", ("a b",)),)), "spec.hostAliases[0].hostnames[0]"),
        (WorkloadSpec(host_aliases=(HostAlias("self", ("a",) * 1025),)), "spec.hostAliases"),
        (WorkloadSpec(dns=DnsConfig(nameservers=("dns.example",))), "spec.dns.nameservers[0]"),
        (WorkloadSpec(dns=DnsConfig(options=("ndots:1\nnameserver",))), "spec.dns.options[0]"),
        (WorkloadSpec(dns=DnsConfig(replace=True)), "spec.dns.nameservers"),
    ],
)
def test_only_names_and_addresses_reach_the_files(spec: WorkloadSpec, path: str) -> None:
    assert [each.path for each in host_name_violations(spec)] == ([path] if path else [])


@pytest.mark.parametrize(
    ("dns", "forwarded", "lines"),
    [
        (
            DnsConfig(("192.0.2.1",), ("example.com", "."), ("ndots:5", "rotate")),
            True,
            [
                "nameserver 10.160.0.1",
                "search shop.svc.cloudless svc.cloudless example.com",
                "options ndots:5 edns0 rotate",
            ],
        ),
        (
            DnsConfig(("192.0.2.1",), ("example.com",), replace=True),
            True,
            ["nameserver 192.0.2.1", "search example.com"],
        ),
        (DnsConfig(("127.0.0.11", "192.0.2.1")), False, ["nameserver 192.0.2.1", *OWN.splitlines()[1:]]),
        (DnsConfig(("127.0.0.11",)), False, OWN.splitlines()),
    ],
)
def test_resolver_settings(dns: DnsConfig, forwarded: bool, lines: list[str]) -> None:
    assert sandbox_names.with_dns(OWN, dns, forwarded=forwarded).splitlines() == lines


def test_the_files_are_the_same_after_a_reboot_without_the_spec(tmp_path: Path) -> None:
    spec = WorkloadSpec(subdomain="db", host_aliases=(HostAlias("host-gateway", ("node",)),), dns=DnsConfig(("::1",)))
    sandbox_names.save(Directories(tmp_path).names("db-x"), Sandbox("db-x", "shop", "db", 1, spec, name="db-0"))
    folders, addresses = Directories(tmp_path), sandbox_names.Addresses("10.160.0.2", "10.160.0.1")
    assert folders.make("db-x", address="10.160.0.2", addresses=addresses, namespace="shop") == ("::1",)
    files = {name: path.read_text() for name, path in folders.mounted_files("db-x").items()}
    assert files["/etc/hostname"] == "db-0\n"
    assert files["/etc/hosts"].endswith("10.160.0.2\tdb-0.db.shop.svc.cluster.local db-0\n10.160.0.1\tnode\n")
