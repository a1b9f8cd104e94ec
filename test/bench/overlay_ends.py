"""The programs that bench_overlay.py runs on its hosts:

sink                                 receives and echoes traffic, and reports the amount received
source TO CONTROL SECONDS            measures the path to TO, and queries the sink at CONTROL over another path
node NAME FOLDER MTU fast|slow       runs one mesh endpoint without a coordinator
"""

from __future__ import annotations

import asyncio
import json
import selectors
import socket
import subprocess
import sys
import time
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path

ECHO, COUNT, STREAM = 7000, 7001, 7002
DATAGRAM_BYTES = 1200
BLOCK = b"x" * (1 << 17)
SO_RCVBUFFORCE = 33


def sink() -> None:
    echo, count = (socket.socket(socket.AF_INET, socket.SOCK_DGRAM) for _ in range(2))
    count.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 8 << 20)
    streams = socket.socket()
    for here, port in ((echo, ECHO), (count, COUNT), (streams, STREAM)):
        here.bind(("0.0.0.0", port))
        here.setblocking(False)
    streams.listen(16)
    chooser, buffer = selectors.DefaultSelector(), bytearray(1 << 20)
    for here in (echo, count, streams):
        chooser.register(here, selectors.EVENT_READ)
    datagrams = received = 0
    print("ready", flush=True)
    while True:
        for key, _ in chooser.select():
            here = key.fileobj
            if here is streams:
                chooser.register(streams.accept()[0], selectors.EVENT_READ)
            elif here is echo:
                data, sender = echo.recvfrom(2000)
                if data == b"how much":
                    data = json.dumps([time.perf_counter(), datagrams, received]).encode()
                echo.sendto(data, sender)
            elif here is count:
                for _ in range(64):
                    try:
                        datagrams += bool(count.recv_into(buffer))
                    except BlockingIOError:
                        break
            elif got := here.recv_into(buffer):
                received += got
            else:
                chooser.unregister(here)
                here.close()


class Source:
    """Prints its measurements as one line of JSON."""

    def __init__(self, to: str, control: str, seconds: float) -> None:
        self._to, self._seconds = to, seconds
        self._control = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._control.connect((control, ECHO))
        self._control.settimeout(5)

    def how_much(self) -> tuple[float, int, int]:
        self._control.send(b"how much")
        return json.loads(self._control.recv(2000))

    def trips_ms(self) -> list[float]:
        echo = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        echo.settimeout(0.5)
        trips, deadline = [], time.perf_counter() + 20
        while len(trips) < 1050 and time.perf_counter() < deadline:
            began = time.perf_counter()
            try:
                echo.sendto(b"x" * 56, (self._to, ECHO))
                echo.recv(2000)
            except OSError:
                time.sleep(0.1)
                continue
            trips.append((time.perf_counter() - began) * 1000)
        return trips[50:]

    def tcp_mbps(self, streams: int) -> float:
        chooser = selectors.DefaultSelector()
        for _ in range(streams):
            stream = socket.create_connection((self._to, STREAM), timeout=10)
            stream.setblocking(False)
            chooser.register(stream, selectors.EVENT_WRITE)

        def push(seconds: float) -> None:
            deadline = time.perf_counter() + seconds
            while time.perf_counter() < deadline:
                for key, _ in chooser.select(0.1):
                    key.fileobj.send(BLOCK)

        push(0.3)
        began, _, before = self.how_much()
        push(self._seconds)
        ended, _, after = self.how_much()
        for key in list(chooser.get_map().values()):
            key.fileobj.close()
        return (after - before) * 8 / 1e6 / (ended - began)

    def udp(self, mbps: int) -> tuple[float, float]:
        """The loss in percent, and the amount actually sent, which this program's own speed may limit."""
        there = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        there.connect((self._to, COUNT))
        data, per_s, sent = b"x" * DATAGRAM_BYTES, mbps * 1e6 / 8 / DATAGRAM_BYTES, 0
        _, before, _ = self.how_much()
        began = time.perf_counter()
        while (passed := time.perf_counter() - began) < self._seconds:
            for _ in range(min(int(passed * per_s) - sent, 32)):  # do not catch up on missed sends in one burst
                there.send(data)
                sent += 1
            time.sleep(0.0002)
        time.sleep(0.3)
        _, after, _ = self.how_much()
        return 100 * (1 - (after - before) / sent), sent * DATAGRAM_BYTES * 8 / 1e6 / passed

    def run(self) -> None:
        found = {"trips": self.trips_ms(), "tcp1": self.tcp_mbps(1), "tcp8": self.tcp_mbps(8)}
        print(json.dumps(found | {f"udp{rate}": self.udp(rate) for rate in (100, 300, 1000)}), flush=True)


async def node(name: str, folder: Path, mtu: int, *, fast: bool) -> None:
    """`folder/mesh.json` has the address, subnet and port of each node; credentials are in `folder/NAME`."""
    from cloudless.agent.overlay.device import Tun
    from cloudless.agent.overlay.mesh import BATCH, FastPath, Mesh
    from cloudless.aio.datagrams import UdpSocket
    from cloudless.core.overlay.routing import Peer
    from cloudless.identity import credentials
    from cloudless.identity.csr import read_certificate

    peers, own = [], {}
    for other, said in json.loads((folder / "mesh.json").read_text()).items():
        key = read_certificate(credentials.load(folder / other).chain_pem).public_key_sha256
        peers.append(Peer(other, key, (said["subnet"],), ((said["address"], said["port"]),)))
        own = said if other == name else own
    udp, tun = UdpSocket("0.0.0.0", own["port"]), Tun(own["device"], mtu=mtu, offload=fast)
    inside = str(IPv4Network(own["subnet"])[1])
    subprocess.run(["ip", "address", "add", f"{inside}/32", "dev", own["device"]], check=True)
    tun.route([IPv4Network(own["subnet"]).supernet(new_prefix=16)], source=IPv4Address(inside))
    path = FastPath(tun.fileno(), udp) if fast else None
    mesh = Mesh(credentials.load(folder / name), udp, mtu=mtu, deliver=tun.write, refuse=lambda _: None, fast=path)
    mesh.update(peers)
    loop = asyncio.get_running_loop()
    loop.add_reader(udp.fileno(), mesh.read)
    loop.add_reader(tun.fileno(), lambda: mesh.carry(path.carry() if path else tun.read(BATCH)))
    print("ready", flush=True)
    await mesh.run()


if __name__ == "__main__":
    what, *rest = sys.argv[1:]
    if what == "sink":
        sink()
    elif what == "source":
        Source(rest[0], rest[1], float(rest[2])).run()
    elif what == "node":
        asyncio.run(node(rest[0], Path(rest[1]), int(rest[2]), fast=rest[3] == "fast"))
