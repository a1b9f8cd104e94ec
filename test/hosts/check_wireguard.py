"""A gateway's tunnel on the kernel's WireGuard. Runs in the guest of `make test-hosts`, which has no wireguard-go."""

import subprocess
from ipaddress import IPv4Network
from pathlib import Path

from cloudless.agent.access import rules, tunnel
from cloudless.agent.access.devices import Device, Devices
from cloudless.agent.core.routing.backends import Backends
from cloudless.agent.network import load_balancer
from cloudless.agent.network.kernel import netfilter, nft
from cloudless.agent.network.policies import Policies
from cloudless.core.service import CatalogueService, ServiceEndpoint
from cloudless.resources.access import keys

BRIDGE, NETWORK, VIRTUAL_IP, REPLICA = "clwg", IPv4Network("10.193.0.0/20"), "10.192.0.1", "10.160.0.2"
HOSTS = f"""
host() {{ # its name, this side's link, and their network
  ip netns add $1
  ip link add $2 up type veth peer name eth0 netns $1
  ip address add $3.1/24 dev $2
  ip -n $1 address add $3.2/24 dev eth0
  ip -n $1 link set eth0 up
}}
host phone uplink 192.0.2
host replica {BRIDGE} 10.160.0
ip link set lo up
echo here > index.html
ip netns exec replica busybox httpd -p 8080
busybox httpd -p 9000
ip -n phone link add wg0 up type wireguard
ip -n phone address add 10.193.0.9/8 dev wg0
ip netns exec phone wg set wg0 private-key phone.key peer "$0" endpoint 192.0.2.1:51820 allowed-ips 10.0.0.0/8
"""


def answers(target: str, *, timeout_s: int) -> bool:
    fetch = ["timeout", str(timeout_s), "busybox", "wget", "-qO-", f"http://{target}/"]
    return subprocess.run(["ip", "netns", "exec", "phone", *fetch], check=False).returncode == 0


def test_the_kernel_admits_confines_and_revokes_a_device(tmp_path: Path) -> None:
    (tmp_path / "phone.key").write_text(key := keys.generate())
    phone = Device(keys.public_of(key), frozenset({"photos"}))
    devices = Devices(NETWORK, {"10.193.0.9": phone}, {})
    service = CatalogueService("photos", "web", VIRTUAL_IP, endpoints=(ServiceEndpoint("web-1", address=REPLICA),))
    fabric = rules.Fabric((service,), Policies(), "10.160.0.1", ("10.160.0.0/24",), {})
    backends = {(VIRTUAL_IP, "tcp", 80): Backends(((REPLICA, 8080),))}
    nft.run(load_balancer.ruleset(BRIDGE, IPv4Network("10.192.0.0/16"), backends))
    first = tunnel.Tunnel(BRIDGE, tmp_path / "key", 51820)
    assert first.sync(devices, fabric) == {}
    assert first.implementation == "kernel"
    subprocess.run(["sh", "-ec", HOSTS, first.public_key], cwd=tmp_path, check=True)

    assert answers(VIRTUAL_IP, timeout_s=60)
    assert answers("192.0.2.1:9000", timeout_s=60)
    assert not answers("10.193.0.1:9000", timeout_s=5)

    restarted = tunnel.Tunnel(BRIDGE, tmp_path / "key", 51820)
    assert list(restarted.sync(devices, fabric)) == [phone.public_key]
    assert answers(VIRTUAL_IP, timeout_s=60)

    assert restarted.sync(Devices(NETWORK, {}, {}), fabric) == {}
    assert not answers(VIRTUAL_IP, timeout_s=5)
    tunnel.remove(BRIDGE)
    assert not netfilter.tables() & set(rules.table_names(BRIDGE).values())
