"""Oversized and unfinished requests against a coordinator process whose memory is capped."""

from __future__ import annotations

import asyncio
import json
import re
import resource
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import grpc
import pytest
from grpc_reflection.v1alpha import reflection_pb2, reflection_pb2_grpc

from cloudless import contexts
from cloudless.api.v1 import control_pb2, control_pb2_grpc
from cloudless.dev.fabric import LocalFabric
from cloudless.identity.channel import error_from_rpc, open_channel
from cloudless.identity.tls import MutualTls
from cloudless.testing.fabric import running_fabric
from cloudless.testing.network import http2_client as client
from cloudless.testing.network.http2_raw_client import RawClient
from cloudless.testing.soak import variations

pytestmark = pytest.mark.xdist_group("bounded-input")

MIB = 2**20
CAP_BYTES = 512 * MIB  # beyond what the idle coordinator has mapped; the kernel refuses more
TIME_CAP_S = 25
APPLY = "/cloudless.api.v1.WorkloadService/ApplyWorkloads"
LONG = "x" * 100_000
_LAUNCHER = """
import sys
from cloudless.coordinator.rpc.connections import request_timeout
from cloudless.coordinator.rpc.http2 import server, connection, session
request_timeout.STALL_S = 1.0
server.CHECK_S = connection.CHECK_S = 0.5
connection._SILENT_CHECKS = 140
if sys.argv[1] == "grpc":
    session.why_not = lambda: "the test asks for grpcio"
del sys.argv[:2]
from cloudless.coordinator.main import main
main()
"""


class ShortTimeouts:
    """Starts the coordinator with one of the two gRPC servers and a request timeout of 1 s."""

    def __init__(self, kind: str) -> None:
        self._kind = kind

    def address(self, name: str) -> str:
        return "127.0.0.1"

    def enter(self, name: str) -> list[str]:
        return [sys.executable, "-c", _LAUNCHER, self._kind]


class Capped:
    """A coordinator under RLIMIT_DATA."""

    def __init__(self, fabric: LocalFabric) -> None:
        self.fabric = fabric
        self.admin = contexts.load(fabric.context_file).get().credentials()
        self._pid = fabric.pid(fabric.coordinator_process(fabric.coordinators()[0]))
        cap = self._memory("VmData") + CAP_BYTES
        resource.prlimit(self._pid, resource.RLIMIT_DATA, (cap, cap))

    def _memory(self, name: str) -> int:
        return int(re.findall(rf"{name}:\s+(\d+) kB", Path(f"/proc/{self._pid}/status").read_text())[0]) * 1024

    @contextmanager
    def growing_less_than(self, limit_bytes: int) -> Iterator[None]:
        Path(f"/proc/{self._pid}/clear_refs").write_text("5")  # resets the peak
        before = self._memory("VmRSS")
        yield
        assert self._memory("VmHWM") - before < limit_bytes

    def post(self, role: str, path: str, body: str, *options: str) -> tuple[int, int, dict[str, str]]:
        """Status, bytes uploaded and error of a request by curl."""
        pem = self.fabric.directory / role
        if not pem.exists():
            self.fabric.ctl("user", "put", role, "--role", f"{role}@default", "--pem", str(pem))
        port = self.fabric.address(listener="http").rpartition(":")[2]
        command = [
            *("curl", "--silent", "--show-error", "--noproxy", "*", "--max-time", str(TIME_CAP_S), *options),
            *("--cacert", f"{pem}/ca.pem", "--cert", f"{pem}/certificate.pem", "--key", f"{pem}/key.pem"),
            *("--data-binary", "@-", "--write-out", "%{http_code} %{size_upload}", f"https://localhost:{port}{path}"),
        ]
        answer, _, figures = subprocess.check_output(command, input=body, text=True).rpartition("\n")
        status, uploaded = map(int, figures.split())
        return status, uploaded, json.loads(answer).get("error", {})


@contextmanager
def capped(directory: Path, hosts: ShortTimeouts | None = None) -> Iterator[Capped]:
    settings = {"listen-http": "127.0.0.1:0"}
    with running_fabric(
        directory, tag="tbound", agents=[], with_containerd=False, coordinator_settings=settings, hosts=hosts
    ) as fabric:
        yield Capped(fabric)


@pytest.fixture(scope="module")
def coordinator(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Capped]:
    with capped(tmp_path_factory.mktemp("bounded")) as running:
        yield running


def repeated(item: str, count: int) -> str:
    return ", ".join([item] * count)


def workload(container: str, name: str = "web") -> str:
    return (
        f"apiVersion: cloudless.dev/v1\nkind: Workload\nmetadata: {{name: {name}}}\n"
        f"spec: {{containers: [{{name: main, image: 'web:1', {container}}}]}}\n"
    )


def deployment(container: str, pod: str = "") -> str:
    return (
        "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: web}\n"
        f"spec: {{template: {{spec: {{containers: [{{name: main, image: 'web:1', {container}}}], {pod}}}}}}}\n"
    )


ALIASED = f"args: [&a {LONG}, {repeated('*a', 2000)}]"
EXPANDING = {
    "aliases": workload(ALIASED),
    "merge keys": workload(f"env: [&a {{name: A, value: {LONG}}}, {repeated('{<<: *a}', 2000)}]"),
    "documents": "---\n".join(
        workload(f"args: [&a {LONG[:2000]}, {repeated('*a', 100)}]", f"w{n}") for n in range(300)
    ),
    "compose": f"services: {{web: {{image: 'web:1', command: [&a {LONG}, {repeated('*a', 2000)}]}}}}",
    "kubernetes": deployment(ALIASED),
}
YAML = ("--header", "Content-Type: application/yaml")
ROUTES = {"/v1/policies:test": "viewer", "/v1/workloads:apply": "operator", "/v1/workloads:plan": "operator"}


@pytest.mark.parametrize("name", EXPANDING)
def test_a_manifest_that_expands_is_refused_on_every_route(coordinator: Capped, name: str) -> None:
    for path, role in ROUTES.items():
        with coordinator.growing_less_than(128 * MIB):
            status, _, error = coordinator.post(role, path, EXPANDING[name], *YAML)
        assert (status, error["reason"]) == (400, "BadManifest")
        assert "expands to more than 16 MiB" in error["message"]


@pytest.mark.parametrize(("kind", "limit"), [("json", 8), ("yaml", 1)])
@pytest.mark.parametrize("framing", ["Expect: 100-continue", "Expect:", "Transfer-Encoding: chunked"])
def test_an_oversized_body_gets_413(coordinator: Capped, framing: str, kind: str, limit: int) -> None:
    headers = ("--header", framing, "--header", f"Content-Type: application/{kind}", "--expect100-timeout", "20")
    with coordinator.growing_less_than(48 * MIB):
        status, uploaded, error = coordinator.post("viewer", "/v1/policies:test", " " * (64 * MIB), *headers)
    assert (status, error["reason"]) == (413, "TooLarge")
    assert f"the limit of {limit} MiB" in error["message"]
    assert uploaded == 0 or framing != "Expect: 100-continue"


TOO_LARGE = r"workload 'big' has 5\d{6} bytes; the limit is 256 KiB for a workload and 4 MiB for a request"


def test_a_workload_of_5_mb_over_http_is_told_the_limit(coordinator: Capped) -> None:
    big = {"metadata": {"name": "big"}, "spec": {"containers": [{"name": "a", "image": "a:1", "args": [LONG] * 50}]}}
    for path, body, options in (
        ("/v1/workloads", json.dumps(big), ()),
        ("/v1/workloads:apply", json.dumps({"workloads": [big]}), ()),
        ("/v1/workloads:apply", workload(f"args: [&a {LONG}, {repeated('*a', 49)}]", "big"), YAML),
    ):
        with coordinator.growing_less_than(96 * MIB):
            status, _, error = coordinator.post("operator", path, body, *options)
        assert status == 413
        assert re.fullmatch(TOO_LARGE, error["message"])


@pytest.mark.parametrize("command", ["apply", "plan", "policy test"])
def test_a_workload_of_5_mb_in_cloudlessctl_is_told_the_limit(coordinator: Capped, command: str) -> None:
    manifests = workload("", "small") + "---\n" + workload(f"args: [{repeated(LONG, 50)}]", "big")
    done = coordinator.fabric.ctl(*command.split(), "-f", "-", stdin=manifests, check=False)
    assert done.returncode == 1
    assert re.search(TOO_LARGE, done.stderr), done.stderr[:500]
    assert not coordinator.fabric.call("WorkloadService", "ListWorkloads", control_pb2.ListWorkloadsRequest()).workloads


@pytest.fixture(params=variations(["http2", "grpc"]))
def impatient(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Capped]:
    with capped(tmp_path, ShortTimeouts(request.param)) as running:
        yield running


async def test_half_sent_requests_time_out_and_idle_streams_stay_open(impatient: Capped) -> None:
    address = impatient.fabric.address()
    tls = MutualTls.of(impatient.admin).dialling
    tls.set_alpn_protocols(["h2"])
    half = client.message(bytes(4 * MIB))[: 3 * MIB]
    async with (
        asyncio.timeout(2 * TIME_CAP_S),
        open_channel(address, impatient.admin) as channel,
        await RawClient.connect(int(address.rpartition(":")[2]), tls) as peer,
    ):
        watch = control_pb2_grpc.WorkloadServiceStub(channel).WatchWorkloads(
            control_pb2.WatchWorkloadsRequest(), timeout=100
        )
        assert (await watch.read()).synced
        reflection = reflection_pb2_grpc.ServerReflectionStub(channel).ServerReflectionInfo()
        question = reflection_pb2.ServerReflectionRequest(list_services="")
        await reflection.write(question)
        services = await reflection.read()
        headers_only = channel.stream_unary(APPLY)()

        await peer.round_trip()
        with impatient.growing_less_than(80 * MIB):  # of 120 MiB that are sent on one connection
            # Five streams at a time: grpcio's threads each keep a heap as large as the most that they held at once.
            for first in range(1, 80, 10):
                streams = range(first, first + 10, 2)
                for stream in streams:
                    peer.send(client.request(stream, path=APPLY))
                    await peer.send_data(stream, half)
                for stream in streams:
                    assert await peer.ended(stream)

        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await headers_only
        error = error_from_rpc(caught.value)
        assert (error.code, error.reason) == ("deadline_exceeded", "RequestTimeout")
        assert error.message == "the request was not received completely within the limit of 1 s"
        await reflection.write(question)
        assert await reflection.read() == services
        await asyncio.to_thread(impatient.fabric.ctl, "apply", "-f", "-", stdin=workload(""))
        assert (await watch.read()).workload.metadata.name == "web"
