"""Forwarding sysctls, with a directory standing in for the kernel's settings."""

from __future__ import annotations

from pathlib import Path

import pytest

from cloudless.agent.network import forwarding


@pytest.fixture
def settings(tmp_path: Path) -> Path:
    for name, value in {
        "ipv4/ip_forward": "0",
        "ipv6/conf/all/forwarding": "0",
        "ipv6/conf/all/accept_ra": "1",
        "ipv6/conf/default/accept_ra": "1",
        "ipv6/conf/eth0/accept_ra": "1",
        "ipv6/conf/eth1/accept_ra": "0",
    }.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{value}\n")
    return tmp_path


def test_ipv6_forwarding_keeps_accepting_router_advertisements(settings: Path) -> None:
    forwarding.enable_ipv6(settings)
    read = {path.parent.name: path.read_text().strip() for path in settings.glob("ipv6/conf/*/accept_ra")}
    assert read == {"all": "2", "default": "2", "eth0": "2", "eth1": "0"}
    assert (settings / "ipv6/conf/all/forwarding").read_text() == "1"
    assert (settings / "ipv4/ip_forward").read_text().strip() == "0"


def test_force_forwarding_is_used_where_the_kernel_has_it(settings: Path) -> None:
    links = [settings / "ipv6/conf" / link / "force_forwarding" for link in ("all", "default", "eth0", "eth1")]
    for link in links:
        link.write_text("0")
    forwarding.enable_ipv6(settings)
    assert [link.read_text() for link in links] == ["1"] * 4
    assert (settings / "ipv6/conf/all/forwarding").read_text().strip() == "0"
    assert (settings / "ipv6/conf/eth0/accept_ra").read_text().strip() == "1"


def test_enabled_forwarding_is_left_unchanged(settings: Path) -> None:
    (settings / "ipv4/ip_forward").write_text("1")
    (settings / "ipv6/conf/all/forwarding").write_text("1")
    forwarding.enable(settings)
    forwarding.enable_ipv6(settings)
    assert (settings / "ipv6/conf/eth0/accept_ra").read_text().strip() == "1"
