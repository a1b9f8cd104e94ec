"""The object store beside Garage: three nodes each, three synced copies, on the same disk, in turns.

Both are reached over plain HTTP on loopback, with SigV4 and unsigned bodies. Requests are signed before the clock
starts, so that the client takes little of the CPU. Every body is random and new, because both stores keep equal data
once. Garage is taken from PATH, or installed from conda-forge under build/.
"""

from __future__ import annotations

import asyncio
import itertools
import os
import secrets
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import aiohttp
import uvloop
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials

from cloudless.testing.addresses import free_port
from cloudless.testing.bench import Report, sample
from cloudless.testing.bench_peers import conda_program
from cloudless.testing.storage.storage_fabric import REGION, storage_fabric

BUCKET = "bench"
ROUNDS = int(os.environ.get("ROUNDS", "5"))


@dataclass(frozen=True)
class Load:
    name: str
    size: int
    count: int
    connections: int
    put_target: float | None = None
    get_target: float | None = None


LOADS = (
    Load("64 MiB", 64 << 20, 3, 1, 0.8, 1.0),
    Load("4 KiB", 4 << 10, 480, 16, 1.0, 0.7),
    Load("16 KiB", 16 << 10, 320, 16),  # too large to be stored inline
)


@dataclass(frozen=True)
class Endpoint:
    url: str
    key_id: str
    secret: str

    def signed(self, method: str, key: str) -> tuple[str, dict[str, str]]:
        request = AWSRequest(method, f"{self.url}/{BUCKET}/{key}")
        request.context["client_config"] = Config(s3={"payload_signing_enabled": False})
        S3SigV4Auth(Credentials(self.key_id, self.secret), "s3", REGION).add_auth(request)
        return request.url, dict(request.headers)


async def timed(endpoint: Endpoint, method: str, bodies: dict[str, bytes], connections: int) -> float:
    """Seconds for one request for each body."""
    requests = iter([(*endpoint.signed(method, key), body) for key, body in bodies.items()])

    async def work(session: aiohttp.ClientSession) -> None:
        for url, headers, body in requests:
            data = memoryview(body) if method == "PUT" else None
            async with session.request(method, url, headers=headers, data=data) as response:
                if response.status != 200:
                    raise SystemExit(f"{method} {url}: {response.status} {await response.text()}")
                offset = 0
                async for piece in response.content.iter_any():
                    if method == "GET" and not body.startswith(piece, offset):
                        raise SystemExit(f"GET {url} returned other data")
                    offset += len(piece)
                if method == "GET" and offset != len(body):
                    raise SystemExit(f"GET {url} returned {offset} bytes")

    async with aiohttp.ClientSession(read_bufsize=1 << 20) as session:
        began = time.perf_counter()
        await asyncio.gather(*(work(session) for _ in range(connections)))
        return time.perf_counter() - began


@contextmanager
def running_garage(directory: Path) -> Iterator[Endpoint]:
    program, rpc_secret, ports = conda_program("garage"), secrets.token_hex(32), [free_port() for _ in range(3)]
    endpoint = Endpoint(f"http://127.0.0.1:{ports[0]}", "GK" + "0" * 24, "0" * 64)

    def garage(node: int, *arguments: str) -> str:
        deadline = time.monotonic() + 60
        while True:  # until the server listens, and knows its peers
            argv = [program, "-c", str(directory / f"{node}.toml"), *arguments]
            done = subprocess.run(argv, capture_output=True, text=True)
            if done.returncode == 0:
                return done.stdout.strip()
            if time.monotonic() > deadline:
                sys.exit(f"garage {arguments[0]}: {done.stderr}")
            time.sleep(0.2)

    directory.mkdir()
    with ExitStack() as stack:
        for node, port in enumerate(ports):
            address = f"127.0.0.1:{free_port()}"
            (directory / f"{node}.toml").write_text(
                f'metadata_dir = "{directory}/meta{node}"\ndata_dir = "{directory}/data{node}"\n'
                f'replication_factor = 3\nmetadata_fsync = true\ndata_fsync = true\nrpc_secret = "{rpc_secret}"\n'
                f'rpc_bind_addr = "{address}"\nrpc_public_addr = "{address}"\n'
                f'[s3_api]\napi_bind_addr = "127.0.0.1:{port}"\ns3_region = "{REGION}"\n'
            )
            argv = [program, "-c", str(directory / f"{node}.toml"), "server"]
            server = stack.enter_context(subprocess.Popen(argv, env={"RUST_LOG": "error"}))
            stack.callback(server.kill)
        for node in range(3):
            node_id = garage(node, "node", "id", "-q")
            if node:
                garage(0, "node", "connect", node_id)
            garage(0, "layout", "assign", "-z", f"z{node}", "-c", "10G", node_id.partition("@")[0])
        garage(0, "layout", "apply", "--version", "1")
        garage(0, "key", "import", "--yes", "-n", "bench", endpoint.key_id, endpoint.secret)
        garage(0, "bucket", "create", BUCKET)
        garage(0, "bucket", "allow", "--read", "--write", BUCKET, "--key", "bench")
        yield endpoint


def measure(directory: Path) -> Report:
    report = Report("storage", f"S3 requests, medians of {ROUNDS} turns, beside Garage with three synced copies")
    numbers = itertools.count()
    with (
        running_garage(directory / "garage") as theirs,
        storage_fabric(directory / "fabric", tag="benchs3", coordinators=3) as fabric,
    ):
        fabric.client().create_bucket(Bucket=BUCKET)
        ours = Endpoint(fabric.http_url, fabric.key.id, fabric.key.secret)
        for load in LOADS:
            large = load.size > 1 << 20
            amount, unit = (load.count * load.size / 1e6, "MB/s") if large else (load.count, "/s")
            rates = {(endpoint, method): [] for endpoint in (theirs, ours) for method in ("PUT", "GET")}
            for turn in range(-1, ROUNDS):  # the first warms up
                for endpoint in (theirs, ours) if turn % 2 else (ours, theirs):
                    bodies = {f"object-{next(numbers)}": os.urandom(load.size) for _ in range(load.count)}
                    for method in ("PUT", "GET"):
                        seconds = uvloop.run(timed(endpoint, method, bodies, load.connections))
                        if turn >= 0:
                            rates[endpoint, method].append(amount / seconds)
                        time.sleep(0.5)  # a third copy may still be on its way
            for method, target in (("PUT", load.put_target), ("GET", load.get_target)):
                base, own = sample(rates[theirs, method], unit), sample(rates[ours, method], unit)
                bar = f"at least {target}" if target else ""
                report.row(f"Garage, {method} {load.name}", base)
                met = own.median >= (target or 0) * base.median
                report.row(f"Cloudless, {method} {load.name}", own, base=base, bar=bar, met=met)
    return report


def main() -> None:
    with tempfile.TemporaryDirectory(dir="/var/tmp") as scratch:  # /tmp may be in memory
        measure(Path(scratch)).write()


if __name__ == "__main__":
    main()
