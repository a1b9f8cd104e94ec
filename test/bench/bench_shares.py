"""What one namespace can do to another, on three coordinators with an ingress, Pebble and an object store.

A second process runs five abuses at once as the namespace `busy`: XML that expands in the S3 gateway, expressions at
their limit, runs that pile up, an ingress with 260 hosts and no service, and large manifests pasted into the console
(by a viewer and by an operator). Meanwhile the namespace `shop` reads from the leader, starts runs, gets a certificate
and stores objects. It fails if one of those fails, if there is an election, or if an abuse did not take place.

READ_S is how long reads are timed, at rest and again under abuse.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import multiprocessing
import os
import re
import socket
import ssl
import tempfile
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import aiohttp
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from cloudless import contexts
from cloudless.api.v1 import auth_pb2, convert
from cloudless.client import AsyncClient, Client
from cloudless.coordinator.storage.buckets.grants import GATEWAY_LABEL
from cloudless.core.model import Role, RoleBinding
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.errors import CloudlessError
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.testing.addresses import free_port
from cloudless.testing.bench import Report, Sample, sample
from cloudless.testing.console_client import console_client, pasted
from cloudless.testing.fabric import running_fabric
from cloudless.testing.network.pebble import Pebble, running_pebble
from cloudless.testing.storage.storage_fabric import REGION, AccessKey, StorageFabric
from cloudless.testing.workflow import bpmn

READ_S = float(os.environ.get("READ_S", "20"))
RATIO_MAX = 3
WAIT_S = 200
HOST = "shop.example.org"
EXPRESSION = "=count(for a in 1..1000, b in 1..1000 return a * b)"
XML = f'<Delete xmlns="{"u" * 50_000}">{"<Object/>" * 30_000}</Delete>'.encode()
EXPECTED = {"expressions": "evaluated", "runs": "TooManyRuns", "xml": "400", "viewer": "403", "operator": "200"}
PASTED = pasted(f"services: [{'1,' * 100_000}1]", namespace="busy")


def manifest(kind: str, name: str, **spec: Any) -> dict[str, Any]:
    return {"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


SHORT = manifest("Workflow", "short", steps=[{"name": "only", "set": {"sum": "${{ 1 + 1 }}"}}])
WAITING = manifest(
    "Workflow",
    "waiting",
    steps=[
        {
            "name": "all",
            "forEach": {"items": 28, "parallelism": 28},
            "worker": {"type": "away"},
            "input": "${{ input }}",
        }
    ],
)
CROWD = manifest("Ingress", "crowd", rules=[{"host": f"h{n}.example.net", "service": "absent"} for n in range(260)])
SHOP = (
    manifest("Service", "web", workload="web", ports=[{"port": 80}]),
    manifest("Ingress", "web", rules=[{"host": HOST, "service": "web"}]),
)


@dataclasses.dataclass(frozen=True)
class Abuser:
    """Runs in its own process, so that it takes nothing from the interpreter that times the reads."""

    operator: contexts.Context
    viewer_token: str
    console: str
    s3_url: str
    key: AccessKey

    def run(self, report: Any) -> None:
        asyncio.run(self._run(report))

    async def _run(self, report: Any) -> None:
        """Answers each message on the pipe with how often each abuse has had each outcome."""
        outcomes: Counter[tuple[str, str]] = Counter()

        async def repeat(name: str, once: Callable[[], Awaitable[Any]], pause_s: float) -> None:
            while True:
                try:
                    outcome = str(await once())
                except CloudlessError as error:
                    outcome = error.reason
                outcomes[name, outcome] += 1
                await asyncio.sleep(1 if outcome == "TooManyRuns" else pause_s)

        tls = ssl.create_default_context(cadata=self.operator.bundle)
        async with (
            AsyncClient(self.operator, timeout_s=WAIT_S) as client,
            console_client(self.console, tls=tls) as viewer,
            console_client(self.console, tls=tls) as operator,
            aiohttp.ClientSession() as http,
            asyncio.TaskGroup() as tasks,
        ):
            await viewer.log_in(token=self.viewer_token)
            await operator.log_in(token=self.operator.token)
            await client.apply(CROWD)

            async def start() -> str:
                await client.runs.start("waiting", {"text": "x" * 250_000})
                return "started"

            async def retry(run_id: int) -> str:
                await client.runs.resolve(run_id, "retry")
                return "evaluated"

            async def paste(user: Any) -> int:
                async with user.request("POST", "/console/manifests:plan", json=PASTED) as answer:
                    return answer.status

            async def delete_objects() -> int:
                request = AWSRequest("POST", f"{self.s3_url}/busy?delete", data=XML)
                S3SigV4Auth(Credentials(self.key.id, self.key.secret), "s3", REGION).add_auth(request)
                async with http.post(request.url, data=XML, headers=dict(request.headers)) as answer:
                    return answer.status

            # Each ends in an incident. To retry it needs no new run, which the namespace will soon be refused.
            expensive = await asyncio.gather(*(client.runs.start("expensive", {}) for _ in range(10)))
            tasks.create_task(repeat("runs", start, 0.1))
            while not outcomes["runs", "TooManyRuns"]:  # behind their own namespace's expressions, it takes minutes
                await asyncio.sleep(0.1)
            for run in expensive:
                tasks.create_task(repeat("expressions", partial(retry, run.id), 0.1))
            tasks.create_task(repeat("xml", delete_objects, 0.5))
            tasks.create_task(repeat("viewer", lambda: paste(viewer), 0.5))
            tasks.create_task(repeat("operator", lambda: paste(operator), 0.5))
            while await asyncio.to_thread(report.recv):
                report.send(outcomes)


@contextlib.contextmanager
def abusing(abuser: Abuser) -> Iterator[Callable[[], Counter[tuple[str, str]]]]:
    spawn = multiprocessing.get_context("spawn")
    here, there = spawn.Pipe()
    process = spawn.Process(target=abuser.run, args=(there,))
    process.start()
    there.close()

    def outcomes() -> Counter[tuple[str, str]]:
        here.send(True)
        if not here.poll(WAIT_S):
            raise SystemExit("the runs of the namespace busy did not reach their limit")
        return here.recv()

    try:
        yield outcomes
    finally:
        process.kill()
        process.join()


def user(local: LocalFabric, admin: Client, role: Role, namespace: str) -> contexts.Context:
    """It calls the leader only."""
    request = auth_pb2.CreateApiTokenRequest()
    convert.fill(RoleBinding(role, namespace), request.bindings.add())
    token = admin.call(request, auth_pb2.CreateApiTokenResponse).bearer_token
    own = contexts.load(local.context_file).get()
    return contexts.Context(
        namespace, (local.address(local.leader()),), own.trust_domain, namespace, bundle=own.bundle, token=token
    )


def read_times(client: Client) -> Sample:
    times, end = [], time.monotonic() + READ_S
    while time.monotonic() < end:
        began = time.perf_counter()
        client.workflows.list()
        times.append((time.perf_counter() - began) * 1000)
        time.sleep(0.01)
    return sample(times)


def times_of(action: Callable[[int], None], count: int) -> Sample:
    times = []
    for number in range(count):
        began = time.perf_counter()
        action(number)
        times.append((time.perf_counter() - began) * 1000)
    return sample(times)


def wait_for_abuses(local: LocalFabric, outcomes: Callable[[], Counter[tuple[str, str]]]) -> None:
    try:
        local.wait_for(lambda: set(EXPECTED.items()) <= set(outcomes()), what="each abuse", timeout_s=WAIT_S)
    finally:
        print("outcomes before the reads were timed:", dict(outcomes()))


def measure(report: Report, fabric: StorageFabric, pebble: Pebble, https_port: int) -> None:
    local, leader = fabric.local, fabric.local.leader()
    with Client.from_context(config_file=local.context_file) as admin:
        script = bpmn.element("zeebe:script", expression=EXPRESSION, resultVariable="count")
        steps = bpmn.element("startEvent", "start"), bpmn.element("scriptTask", "script", script)
        (process := local.directory / "expensive.bpmn").write_text(
            bpmn.definitions(*steps, bpmn.flows("start", "script"), process_id="expensive")
        )
        admin.apply(process, WAITING, namespace="busy")
        admin.apply(SHORT, namespace="shop")
        busy, viewer, shop = (
            user(local, admin, *each)
            for each in ((Role.OPERATOR, "busy"), (Role.VIEWER, "busy"), (Role.OPERATOR, "shop"))
        )
    keys = {namespace: fabric.issue_key(namespace=namespace) for namespace in ("busy", "shop")}
    for namespace, key in keys.items():
        fabric.client(key=key).create_bucket(Bucket=namespace)
    s3, roots = fabric.client(key=keys["shop"]), ssl.create_default_context(cadata=pebble.root_pem())
    abuser = Abuser(busy, viewer.token, f"https://{local.address(leader, 'http')}", fabric.http_url, keys["busy"])
    term = local.status(leader).term

    def start_run(_: int) -> None:
        assert client.runs.start("short", {}).phase == "Succeeded"

    def store_object(number: int) -> None:
        s3.put_object(Bucket="shop", Key=str(number), Body=(data := os.urandom(100_000)))
        assert s3.get_object(Bucket="shop", Key=str(number))["Body"].read() == data

    def has_certificate() -> bool:
        with (
            socket.create_connection(("127.0.0.1", https_port), 60) as raw,
            roots.wrap_socket(raw, server_hostname=HOST),
        ):
            return True

    def get_certificate(_: int) -> None:
        client.apply(*SHOP)
        local.wait_for(has_certificate, what=f"a certificate for {HOST}", timeout_s=WAIT_S, retry=(OSError,))

    with Client(shop) as client:
        runs_at_rest, objects_at_rest = times_of(start_run, 20), times_of(store_object, 20)
        at_rest = read_times(client)
        with abusing(abuser) as outcomes:
            wait_for_abuses(local, outcomes)
            before = outcomes()
            abused = read_times(client)
            during = outcomes() - before
            print("outcomes while the reads were timed:", dict(during))
            runs, objects = times_of(start_run, 20), times_of(store_object, 20)
            certificate = times_of(get_certificate, 1)
    assert during["expressions", "evaluated"], f"no expression was evaluated while the reads were timed: {during}"
    elections = max(local.status(each).term for each in local.coordinators()) - term
    ratio = abused.p99 / at_rest.p99
    report.row("read, at rest", at_rest)
    report.row("read, under abuse", abused, base=at_rest)
    report.row(
        "read, ratio of the 99th percentiles", sample([ratio], "x"), bar=f"<= {RATIO_MAX}", met=ratio <= RATIO_MAX
    )
    report.row("start a run, under abuse", runs, base=runs_at_rest)
    report.row("store and read an object, under abuse", objects, base=objects_at_rest)
    report.row("get a certificate, under abuse", certificate)
    report.row("elections", sample([elections], ""), bar="none", met=not elections)
    report.write()
    assert not elections


def main() -> None:
    with tempfile.TemporaryDirectory() as name, running_pebble(Path(name) / "pebble") as pebble:
        https_port = free_port()
        listeners = {
            "ingress-listen": f"127.0.0.1:{pebble.http_port}",
            "ingress-https-listen": f"127.0.0.1:{https_port}",
        }
        plans = [
            AgentPlan(
                f"n{index}",
                index,
                zone=f"z{index}",
                runtimes=("process",),
                settings={"device-class": "server", **(listeners if index == 1 else {})},
                labels={GATEWAY_LABEL: "true", INGRESS_LABEL: "true"} if index == 1 else {},
            )
            for index in (1, 2, 3)
        ]
        settings = {
            re.sub("_+", "-", key): str(value).replace("True", "true") for key, value in pebble.settings.items()
        }
        with running_fabric(
            Path(name),
            tag="clshare",
            agents=plans,
            subnet_prefix="10.174",
            with_containerd=False,
            coordinators=3,
            coordinator_settings=settings | {"listen-http": "127.0.0.1:0"},
        ) as local:
            report = Report("shares", "One namespace while another abuses the fabric")
            measure(report, StorageFabric(local, plans), pebble, https_port)


if __name__ == "__main__":
    main()
