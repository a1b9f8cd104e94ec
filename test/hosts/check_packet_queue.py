"""Holds a connection with nftables' own queue statement, for which some kernels need a fallback. Runs in the guest of
`make test-hosts`."""

import select
import socket
import subprocess

from cloudless.agent.network.kernel import nft
from cloudless.agent.network.sleep.queue import PacketQueue

NF_ACCEPT = 1
RULES = """
add table ip held
add chain ip held enqueue
add chain ip held local { type filter hook output priority raw + 10; }
add rule ip held local tcp dport 9000 tcp flags == syn jump enqueue
"""


def test_a_connection_waits_for_its_verdict(monkeypatch):
    monkeypatch.delattr(PacketQueue, "_add_xtables_rule")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    queue = PacketQueue("held", length=16)
    nft.run(RULES)
    queue.add_rule("ip held", "enqueue")
    with queue.socket, socket.create_server(("127.0.0.1", 9000)) as server, socket.socket() as client:
        client.setblocking(False)
        client.connect_ex(("127.0.0.1", 9000))
        assert select.select([queue.socket, server], [], [], 60)[0] == [queue.socket]
        packet_id, attempt = next(queue.read())
        assert (attempt.port, attempt.is_local) == (9000, True)
        queue.decide(packet_id, NF_ACCEPT)
        assert select.select([server], [], [], 60)[0]
