"""`port-forward` to a node without inbound connections: both directions, half-close, refusals, load and disconnects."""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import re
import signal
import socket
import ssl
import subprocess
import sys
import tarfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from cloudless.dev.fabric import LocalFabric
from cloudless.testing.ctl import here, items

pytestmark = [pytest.mark.xdist_group("inside"), pytest.mark.timeout(300)]

PORT = 18_080
# Replies with the size and digest of its input at EOF. `flood` sends 64 MiB instead, and `reset` resets the connection.
SERVER = """
import hashlib, os, socket, struct, threading
listener = socket.create_server((os.environ["CLOUDLESS_ADDRESS"], PORT), backlog=200)
def serve(c):
    digest, size, first = hashlib.sha256(), 0, b""
    while data := c.recv(65536):
        first = first or data
        digest.update(data); size += len(data)
        if first.startswith(b"echo"): c.sendall(data)
        if first == b"flood":
            sent = 0
            try:
                for _ in range(1024):
                    c.sendall(bytes(65536)); sent += 65536
                    open("/tmp/sent", "w").write(str(sent))
            except OSError: pass
            c.close(); return
        if first == b"reset":
            c.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0)); c.close(); return
    c.sendall(b"%d %s" % (size, digest.hexdigest().encode())); c.close()
while True: threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()
""".replace("PORT", str(PORT))
MANIFEST = f"""
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: web}}
spec:
  placement: {{nodeSelector: {{node: n1}}}}
  containers:
    - name: main
      process: ["/usr/bin/python3", "-c", {json.dumps(SERVER)}]
      ports: [{{name: http, containerPort: {PORT}}}]
      readinessProbe: {{tcp: {{port: http}}, period: 200ms}}
"""


@pytest.fixture(scope="module")
def fabric(inside_fabric: LocalFabric) -> Iterator[LocalFabric]:
    fabric = inside_fabric
    (fabric.directory / "web.yaml").write_text(MANIFEST)
    here(fabric, "apply", "-f", str(fabric.directory / "web.yaml"), "--wait", "--timeout", "60s")
    yield fabric
    here(fabric, "delete", "workload", "web", "--wait")


@pytest.fixture
def work(fabric: LocalFabric) -> Path:
    """The replica's directory on the node, which the program sees as /tmp."""
    replica = next(each["id"] for each in items(fabric, "replicas") if each["workload"] == "web")
    return next((fabric.directory / "agents/n1").glob(f"**/{replica}/work"))


class Forwarding:
    """A running `cloudlessctl port-forward`, with its local ports and its output."""

    def __init__(self, fabric: LocalFabric, *arguments: str, count: int = 1) -> None:
        self.process = subprocess.Popen(
            [str(Path(sys.executable).parent / "cloudlessctl"), "port-forward", *arguments],
            env={**os.environ, "CLOUDLESS_CONFIG": str(fabric.context_file), "NO_COLOR": "1"},
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        assert self.process.stdout is not None
        self.ports = []
        for _ in range(count):
            line = self.process.stdout.readline()
            found = re.search(r":(\d+) ->", line)
            assert found, line + (self.process.stderr.read() if self.process.stderr else "")
            self.ports.append(int(found.group(1)))
        self.said: list[str] = []
        self._heard = threading.Condition()
        threading.Thread(target=self._listen, daemon=True).start()

    def _listen(self) -> None:
        assert self.process.stderr is not None
        for line in self.process.stderr:
            with self._heard:
                self.said.append(line)
                self._heard.notify_all()

    def wait_said(self, text: str) -> str:
        with self._heard:
            assert self._heard.wait_for(lambda: any(text in line for line in self.said), 60), self.said
        return next(line for line in self.said if text in line)

    def rss_bytes(self) -> int:
        return memory_of(self.process.pid)

    def connect(self) -> socket.socket:
        return socket.create_connection(("127.0.0.1", self.ports[0]), timeout=60)

    def close(self) -> int:
        self.process.send_signal(signal.SIGINT)
        return self.process.wait(60)


def memory_of(pid: int) -> int:
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


@pytest.fixture
def forwarding(fabric: LocalFabric) -> Iterator[Forwarding]:
    running = Forwarding(fabric, "workload/web", ":http")
    yield running
    if running.process.poll() is None:
        running.close()


def everything(connection: socket.socket) -> bytes:
    return b"".join(iter(lambda: connection.recv(65536), b""))


def summary(data: bytes) -> bytes:
    return b"%d %s" % (len(data), hashlib.sha256(data).hexdigest().encode())


def test_forwarding_is_bidirectional_with_half_close(forwarding: Forwarding) -> None:
    with forwarding.connect() as connection:
        data = b"x" + os.urandom(3_000_000)
        connection.sendall(data)
        connection.shutdown(socket.SHUT_WR)  # the server replies after it reads EOF
        assert everything(connection) == summary(data)
    assert forwarding.said == []
    assert forwarding.close() == 130


def threads(pid: int) -> int:
    return len(os.listdir(f"/proc/{pid}/task"))


def test_fifty_connections_at_once_leave_nothing_behind(fabric: LocalFabric, forwarding: Forwarding) -> None:
    with forwarding.connect() as connection:
        connection.shutdown(socket.SHUT_WR)
        everything(connection)
    fewest = threads(forwarding.process.pid)
    sockets = len(os.listdir(f"/proc/{fabric.pid('agent-n1')}/fd"))
    connections = [forwarding.connect() for _ in range(50)]
    data = [b"echo %d " % number * 1000 for number in range(50)]
    for connection, own in zip(connections, data, strict=True):
        connection.sendall(own)
    # The last is served while all others are open, so none waits for an earlier one to end.
    for connection, own in reversed(list(zip(connections, data, strict=True))):
        connection.shutdown(socket.SHUT_WR)
        assert everything(connection) == own + summary(own)
        connection.close()
    assert forwarding.said == []
    fabric.wait_for(lambda: threads(forwarding.process.pid) <= fewest + 5, what="their threads' end", timeout_s=60)
    fabric.wait_for(
        lambda: len(os.listdir(f"/proc/{fabric.pid('agent-n1')}/fd")) <= sockets + 5, what="their end", timeout_s=60
    )


def test_slow_reader_applies_backpressure(fabric: LocalFabric, work: Path, forwarding: Forwarding) -> None:
    sent = work / "sent"
    sent.unlink(missing_ok=True)
    with forwarding.connect() as connection:
        connection.sendall(b"flood")
        last = -1
        fabric.wait_for(sent.exists, what="the flood")
        while (now := int(sent.read_text() or 0)) != last:
            last = now
            time.sleep(0.3)
        assert last < 40 * 2**20, "64 MiB must not be buffered for a stalled reader"
        assert len(everything(connection)) == 64 * 2**20
    assert forwarding.rss_bytes() < 160 * 2**20


def test_connection_refusal_and_reset_are_reported(fabric: LocalFabric) -> None:
    running = Forwarding(fabric, "web", ":18081", ":18080", count=2)
    try:
        with running.connect() as connection, contextlib.suppress(ConnectionResetError):
            assert connection.recv(1) == b""
        assert "nothing listens on port 18081" in running.wait_said("nothing listens")
        running.wait_said("hint: the program must listen")
        with socket.create_connection(("127.0.0.1", running.ports[1]), timeout=60) as connection:
            connection.sendall(b"reset")
            with pytest.raises(ConnectionResetError):
                assert connection.recv(1) is None
        running.wait_said("broke the connection")
        assert running.process.poll() is None, "the listener stays"
    finally:
        assert running.close() == 130


@pytest.mark.parametrize(
    ("arguments", "code", "said"),
    [
        (("web", "x:80"), 2, "the local port must be a number"),
        (("web", "70000"), 2, "the port must be between 1 and 65535"),
        (("web", "nosuch"), 2, "has no port 'nosuch'"),
        (("web", "80", "--address", "203.0.113.9"), 1, "cannot listen on 203.0.113.9:80"),
        (("workload/none", "80"), 3, "none"),
    ],
)
def test_invalid_forward_requests_are_refused(
    fabric: LocalFabric, arguments: tuple[str, ...], code: int, said: str
) -> None:
    done = here(fabric, "port-forward", *arguments, check=False)
    assert (done.returncode, said in done.stderr) == (code, True), done.stderr


def test_a_coordinator_fails_and_new_connections_work(fabric: LocalFabric, forwarding: Forwarding) -> None:
    """Whether the client's or the node's coordinator fails, open connections are closed with a message. The same
    listener then serves new ones through another coordinator."""
    first = contextlib.ExitStack()
    with first:
        connection = first.enter_context(forwarding.connect())
        connection.sendall(b"echo one")
        assert connection.recv(100) == b"echo one"
        # ctl tries the context's first address first
        fabric.kill_coordinator("c1")
        with contextlib.suppress(ConnectionResetError):
            assert connection.recv(1) == b""
    line = forwarding.wait_said("was interrupted")
    assert "port 18080" in line
    with forwarding.connect() as connection:
        connection.sendall(b"y")
        connection.shutdown(socket.SHUT_WR)
        assert everything(connection) == summary(b"y")
    fabric.start_coordinator("c1")
    fabric.wait_coordinator("c1")


def listening(pid: int) -> list[str]:
    """host:port in hexadecimal of each TCP socket that a process listens on."""
    own = set()
    for entry in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(OSError):
            own.add(os.readlink(entry))
    found = []
    for family in ("tcp", "tcp6"):
        for line in Path(f"/proc/{pid}/net/{family}").read_text().splitlines()[1:]:
            fields = line.split()
            if fields[3] == "0A" and f"socket:[{fields[9]}]" in own:
                found.append(fields[1])
    return found


def test_node_listens_only_for_local_programs_and_a_recovery(fabric: LocalFabric) -> None:
    """The local programs are metrics scrapers, and processes that use its proxy."""
    proxy = json.loads((fabric.directory / "agents/n1/proxy").read_text())["port"]
    (metrics,) = next(each["targets"] for each in fabric.scrape_targets() if each["labels"]["instance"] == "n1")
    ports = (proxy, int(metrics.rpartition(":")[2]))
    sockets, local = set(listening(fabric.pid("agent-n1"))), {f"0100007F:{port:04X}" for port in ports}
    assert local <= sockets
    (recovery,) = sockets - local
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with (
        socket.create_connection(("127.0.0.1", int(recovery.rpartition(":")[2], 16)), timeout=60) as plain,
        context.wrap_socket(plain) as stranger,
        contextlib.suppress(ssl.SSLError, ConnectionError),
    ):
        stranger.sendall(b"\0" * 16)
        assert stranger.recv(1) == b""


def test_interrupted_exec_and_copy_report_an_error(fabric: LocalFabric, work: Path) -> None:
    program = str(Path(sys.executable).parent / "cloudlessctl")
    environment = {**os.environ, "CLOUDLESS_CONFIG": str(fabric.context_file)}
    pipes: dict[str, Any] = {"env": environment, "stdin": subprocess.PIPE, "stderr": subprocess.PIPE}
    copy = subprocess.Popen([program, "cp", "-", "web:/tmp"], **pipes)
    execution = subprocess.Popen([program, "exec", "-i", "web", "--", "sh", "-c", "echo >/tmp/ran; cat"], **pipes)
    info = tarfile.TarInfo("cut")
    info.size = 2**20
    assert copy.stdin is not None
    copy.stdin.write(info.tobuf() + bytes(600_000))
    copy.stdin.flush()
    fabric.wait_for(lambda: any(work.glob(".cut*")) and (work / "ran").exists(), what="both", timeout_s=60)
    try:
        fabric.kill_coordinator("c1")
        for process, said in ((copy, b"the copy was interrupted"), (execution, b"check before you start it again")):
            assert process.wait(60) == 5
            assert process.stderr is not None
            assert said in process.stderr.read()
        fabric.wait_for(lambda: not any(work.glob(".cut*")), what="the half file's end", timeout_s=60)
        assert not (work / "cut").exists()
        here(fabric, "cp", str(fabric.directory / "web.yaml"), "web:/tmp/again")
        assert (work / "again").read_text() == MANIFEST
        assert here(fabric, "exec", "web", "--", "cat", "/tmp/again").stdout == MANIFEST
    finally:
        fabric.start_coordinator("c1")
        fabric.wait_coordinator("c1")


def test_a_port_of_a_service_reaches_its_target_port(fabric: LocalFabric) -> None:
    spec = "{workload: web, ports: [{port: 80, targetPort: http}]}"
    file = fabric.directory / "front.yaml"
    file.write_text(f"apiVersion: cloudless.dev/v1\nkind: Service\nmetadata: {{name: front}}\nspec: {spec}\n")
    here(fabric, "apply", "-f", str(file))
    running = Forwarding(fabric, "service/front", ":80")
    try:
        with running.connect() as connection:
            connection.sendall(b"echo")
            assert connection.recv(4) == b"echo"
        assert "has no TCP port '81'" in here(fabric, "port-forward", "service/front", ":81", check=False).stderr
    finally:
        running.close()
        here(fabric, "delete", "service", "front")
