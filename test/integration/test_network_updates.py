"""Connections that arrive while the kernel commits a change of their forwarding rules."""

import itertools
import os
import socket
import struct
import subprocess
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from ipaddress import IPv4Address, IPv4Network

import pytest

from cloudless.agent.core.routing.backends import Backends
from cloudless.agent.network import load_balancer, namespaces, ports
from cloudless.agent.network.kernel import nft
from cloudless.testing.fabric import require_containerd

pytestmark = pytest.mark.containerd

# A packet meets about one commit in 500.
COMMITS = 3000
ENTRANCE = ("127.1.0.1", 9000)
OLD, NEW = "127.0.0.2", "127.0.0.3"
ROLLOUTS = ([OLD], [OLD, NEW], [NEW], [OLD, NEW], [OLD])


def host_port():
    states = [[ports.Forward("tcp", ENTRANCE[1], IPv4Address(to), 8080) for to in each] for each in ROLLOUTS]
    return [ports.ruleset("br0", [], each) for each in states]


def service():
    key = (ENTRANCE[0], "tcp", ENTRANCE[1])
    states = [{key: Backends(tuple((to, 8080) for to in each))} for each in ROLLOUTS]
    whole = load_balancer.ruleset("br0", IPv4Network("127.1.0.0/24"), states[0])
    return [whole, *(load_balancer.changes("br0", *pair) for pair in itertools.pairwise(states))]


def outcomes_during(first, *updates):
    def update():
        for script in itertools.islice(itertools.cycle(updates), COMMITS):
            nft.run(script)

    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    nft.run(first)
    outcomes = Counter()
    with socket.create_server(("", 8080)) as server, ThreadPoolExecutor(1) as thread:
        server.settimeout(30)
        updating = thread.submit(update)
        while not updating.done():
            with socket.socket() as client:
                client.settimeout(30)
                client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # no TIME_WAIT
                if error := client.connect_ex(ENTRANCE):
                    outcomes[os.strerror(error)] += 1
                    continue
                with server.accept()[0] as accepted:
                    outcomes[accepted.getsockname()[0]] += 1
                    client.close()
        updating.result()
    return outcomes


@pytest.mark.parametrize("scripts", [service, host_port])
@pytest.mark.soak
def test_a_change_of_backends_refuses_no_connection(scripts, tmp_path):
    require_containerd()
    namespaces.create(tmp_path / "net")
    try:
        outcomes = namespaces.inside(tmp_path / "net", lambda: outcomes_during(*scripts()))
    finally:
        namespaces.remove(tmp_path / "net")
    assert outcomes.keys() == {OLD, NEW}, outcomes
