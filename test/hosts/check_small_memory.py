"""A device with 512 MiB and no swap runs PostgreSQL and a bucket under load. Runs in the guest of `make test-hosts`.

The guest has no network card, so the coordinator, the clients and this test use its memory too.
"""

import filecmp
import os
import re
import shlex
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import pytest

from cloudless.testing.fixtures.guest_node import NAME, TIMEOUT_S, GuestNode
from cloudless.testing.images.postgres_image import DATA

ARCHIVE = "/results/postgres.tar"  # from scripts/test-hosts
LOAD_S = 120
OBJECT_BYTES = (64 << 20, 8 << 20, 8 << 20, 16 << 10)  # one client for each
# A gateway needs an address to advertise.
LINK = """link add eth0 type veth peer name cable
address add 192.0.2.1/24 dev eth0
link set cable up
link set eth0 up
route add default dev eth0
"""
DATABASE = {
    "name": "main",
    "image": "cloudless.local/postgres:test",
    "env": [{"name": "POSTGRES_PASSWORD", "value": "test"}],
    "resources": {"unlimited": True},
    "securityContext": {"capabilities": {"add": ["CHOWN", "DAC_OVERRIDE", "FOWNER", "SETGID", "SETUID"]}},
    "volumeMounts": [{"name": "data", "mountPath": DATA}],
}


def kernel_value(file: str, name: str) -> int:
    return int(re.search(rf"^{name}:?\s+(\d+)", Path("/proc", file).read_text(), re.MULTILINE)[1])


def memory_mib(name: str) -> int:
    return kernel_value("meminfo", name) // 1024


def in_database(node: GuestNode, command: str) -> str:
    done = node.shell("db", f"PGUSER=postgres {command}")
    assert done.returncode == 0, done.stderr
    return done.stdout


def start_database(node: GuestNode) -> None:
    node.ctl("image", "import", ARCHIVE, "--request-timeout", "10m")
    node.put("Volume", "data", spec={"size": "512Mi"})
    volumes = [{"name": "data", "persistent": {"name": "data"}}]
    node.put("Workload", "db", spec={"containers": [DATABASE], "volumes": volumes})
    node.ready("db")
    node.wait_for(lambda: node.shell("db", "pg_isready").returncode == 0, "PostgreSQL")
    in_database(node, "pgbench --initialize --scale 2")


class Bucket:
    """A new bucket, with curl as its client."""

    def __init__(self, node: GuestNode) -> None:
        node.ctl("label", "node", NAME, "storage.cloudless.io/gateway=true")
        node.ctl("bucket", "create", "files")
        exports = node.wait_for(lambda: node.ctl("bucket", "credentials", "files", "-o", "env").stdout, "a gateway")
        self._variables = dict(word.split("=", 1) for word in shlex.split(exports, comments=True) if "=" in word)

    def wait_writable(self) -> None:
        first = self._curl("first", "-T", __file__, "--retry", "20", "--retry-delay", "3", "--retry-connrefused")
        assert first.returncode == 0, first.stderr

    def _curl(self, key: str, *options: str | Path) -> subprocess.CompletedProcess[str]:
        signed = ["--aws-sigv4", "aws:amz:us-east-1:s3", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "-K", "-"]
        user = 'user = "{AWS_ACCESS_KEY_ID}:{AWS_SECRET_ACCESS_KEY}"'.format_map(self._variables)
        argv = ["curl", "-fsS", "-m", str(TIMEOUT_S), *signed, *options, f"http://127.0.0.1:8448/files/{key}"]
        return subprocess.run(argv, input=user, capture_output=True, text=True, check=False)

    def load(self, sent: Path, size: int) -> int:
        """Stores new objects and reads them back for LOAD_S. Returns their number."""
        received, count, end = sent.with_suffix(".received"), 0, time.monotonic() + LOAD_S
        while not count or time.monotonic() < end:
            with sent.open("wb") as file:
                file.writelines(os.urandom(16 << 10) for _ in range(size >> 14))
            for options in (("-T", sent), ("-o", received)):
                done = self._curl(f"{sent.name}-{count}", *options)
                assert done.returncode == 0, done.stderr
            assert filecmp.cmp(sent, received, shallow=False)
            count += 1
        return count


def instances(node: GuestNode) -> tuple[str, str, int]:
    """Changes if the database, the agent or the storage process restarts."""
    agent = subprocess.check_output(["systemctl", "show", "-p", "MainPID", "cloudless-agent"], text=True)
    log = subprocess.check_output(["journalctl", "-o", "cat", "-u", "cloudless-agent"], text=True)
    return (
        in_database(node, "psql -Atc 'SELECT pg_postmaster_start_time()'"),
        agent,
        log.count("storage.process_started"),
    )


def test_a_database_and_a_bucket_serve_a_load_without_an_oom_kill(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def show(text: str) -> None:
        with capsys.disabled():
            print(f"\n{text}; {memory_mib('MemAvailable')} of {memory_mib('MemTotal')} MiB are available", end="")

    assert memory_mib("MemTotal") <= 512
    assert memory_mib("SwapTotal") == 0
    assert kernel_value("self/status", "RssAnon") < 70 * 1024, "the test's own imports take the product's memory"
    node = GuestNode(tmp_path)
    subprocess.run(["ip", "-batch", "-"], input=LINK, text=True, check=True)
    show("before the start")
    node.start()
    show("the node is ready")
    bucket = Bucket(node)
    bucket.wait_writable()
    show("the bucket is ready")
    start_database(node)
    bucket.wait_writable()  # an idle storage process may have exited meanwhile
    show("the database is ready")
    assert "Mi of memory, and needs" in node.ctl("describe", "volume", "data").stdout, "default snapshots do not fit"
    before, available = instances(node), []
    with ThreadPoolExecutor(len(OBJECT_BYTES) + 1) as pool:
        pgbench = pool.submit(in_database, node, f"pgbench --client 4 --time {LOAD_S}")
        clients = [pool.submit(bucket.load, tmp_path / f"client{n}", size) for n, size in enumerate(OBJECT_BYTES)]
        while wait([pgbench, *clients], timeout=0.5).not_done:
            available.append(memory_mib("MemAvailable"))
    show(f"at least {min(available)} MiB were available under load")

    assert kernel_value("vmstat", "oom_kill") == 0
    assert instances(node) == before
    transactions = int(re.search(r"actually processed: (\d+)", pgbench.result())[1])
    assert int(in_database(node, "psql -Atc 'SELECT count(*) FROM pgbench_history'")) == transactions > 0
    objects = [size for size, client in zip(OBJECT_BYTES, clients, strict=True) for _ in range(client.result())]
    show(f"{transactions} transactions, and {len(objects)} objects with {sum(objects) >> 20} MiB")
