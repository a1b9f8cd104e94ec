"""The ingress part of an agent in the caller's process, with the real HAProxy on loopback. The caller plays the
coordinator."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import shutil
import subprocess
from collections.abc import AsyncIterator, Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cloudless.agent.ingress import processes, proxy
from cloudless.agent.ingress.auth.sockets import no_coordinator
from cloudless.agent.ingress.node import IngressNode, NodeContext
from cloudless.agent.network.catalogue import CatalogueCache
from cloudless.api.v1.ingress_table_pb2 import IngressReport, IngressRoute, IngressTable
from cloudless.config.agent import IngressConfig
from cloudless.coordinator.network.ingress.table import routes_message
from cloudless.core.service import CatalogueService, ServiceEndpoint, ServicePort
from cloudless.errors import FailedPrecondition
from cloudless.manifest import Source, parse
from cloudless.testing.addresses import free_port
from cloudless.testing.missing import missing
from cloudless.testing.waiting import eventually

NAMESPACE = "shop"
HAPROXY = os.environ.get("TEST_HAPROXY", "haproxy")


def require_haproxy() -> processes.Program:
    try:
        return processes.program(HAPROXY)
    except FailedPrecondition as error:
        missing(error.message)


def route(host: str, path: str = "/", service: str = "a", **options: Any) -> IngressRoute:
    fields = {"id": host + path, "namespace": NAMESPACE, "ingress": "web", "path_type": "Prefix", **options}
    return IngressRoute(host=host, path=path, service=service, **fields)


def site(host: str, *middlewares: object, rule: Mapping[str, object] | None = None, **options: Any) -> dict[str, Any]:
    """The `spec` of a manifest with one rule."""
    return {"rules": [{"host": host, "service": "a", **(rule or {})}], "middlewares": middlewares, **options}


def parsed(spec: Mapping[str, Any]) -> Any:
    document = {"apiVersion": "cloudless.dev/v1", "kind": "Ingress", "metadata": {"name": "web"}, "spec": spec}
    return parse([Source("ingress.json", json.dumps(document))])


def routes_from(*specs: Mapping[str, Any]) -> list[IngressRoute]:
    """The table of the manifests with these specs."""
    results = [parsed(spec) for spec in specs]
    assert not (problems := [problem for each in results for problem in each.problems]), problems
    return routes_message({(NAMESPACE, f"web{n}"): each.documents[0].spec for n, each in enumerate(results)})


class LocalIngress:
    def __init__(self, directory: Path, **settings: Any) -> None:
        self.directory = directory / "ingress"
        self.port, self.https_port = free_port(), free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self.settings = {
            "listen": f"127.0.0.1:{self.port}",
            "https_listen": f"127.0.0.1:{self.https_port}",
            "program": HAPROXY,
            **settings,
        }
        self.catalogue = CatalogueCache(directory / "catalogue", fabric="test")
        self.report = IngressReport()
        self.coordinator: Any = None  # answers for logins
        self._revision = 0

    def start(self) -> None:
        """As the agent starts."""
        around = NodeContext(
            "here",
            "test",
            self.catalogue,
            self.catalogue.services.copy,
            meshed=True,
            coordinator=lambda: self.coordinator or no_coordinator(),
        )
        self.report = IngressReport()
        self.node = IngressNode(IngressConfig(**self.settings), self.directory, around, self._told)
        self.task = asyncio.create_task(self.node.run())

    async def stop(self) -> None:
        """As the agent ends."""
        self.task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await self.task

    def _told(self, report: IngressReport) -> None:
        self.report = report

    @property
    def pid(self) -> int:
        return self.node.proxy.generation.pid if self.node.proxy.generation is not None else 0

    def serve(self, name: str, *ports: int, weights: tuple[int, ...] = (), **options: Any) -> None:
        """A service whose replicas are these ports of loopback. With `weights`, each is a backend."""
        endpoints = tuple(
            ServiceEndpoint(f"r{port}", "here", "", "127.0.0.1", (port,), backend=at if weights else 0)
            for at, port in enumerate(ports)
        )
        self.catalogue.services[NAMESPACE, name] = CatalogueService(
            NAMESPACE, name, ports=(ServicePort("http", 80),), endpoints=endpoints, weights=weights, **options
        )
        self.catalogue.announce()

    def send(self, *routes: IngressRoute, **more: Any) -> None:
        self._revision += 1
        self.node.take(IngressTable(revision=self._revision, enabled=True, routes=routes, **more))

    async def apply(self, *routes: IngressRoute, **more: Any) -> None:
        """Returns when the proxy serves them."""
        self.send(*routes, **more)
        await self.until(lambda: self.report.revision == self._revision or self.report.reason)
        assert not self.report.reason, self.report.message

    async def until(self, condition: Callable[[], object]) -> None:
        """As `eventually`, but raises at once the exception that ended the node's task."""

        def probe() -> object:
            if not (value := condition()) and self.task.done() and not self.task.cancelled():
                self.task.result()
            return value

        await eventually(lambda: (probe(), self.report), lambda seen: seen[0], what="the ingress")


@contextlib.asynccontextmanager
async def local_ingress(directory: Path, **settings: Any) -> AsyncIterator[LocalIngress]:
    require_haproxy()
    ingress = LocalIngress(directory, **settings)
    ingress.start()
    try:
        yield ingress
    finally:
        try:
            await ingress.stop()
        finally:
            proxy.remove(ingress.directory)


@dataclass(frozen=True)
class Answer:
    """`echo`: what `http_echo` said; empty if the proxy answered."""

    status: int
    headers: Mapping[str, str]
    body: bytes
    echo: Mapping[str, Any]
    cookies: tuple[str, ...] = ()  # NAME=VALUE of each that is set


async def ask(
    port: int,
    host: str,
    target: str = "/",
    *headers: str,
    address: str = "127.0.0.1",
    method: str = "GET",
    source: str = "",
) -> Answer:
    """A request whose text no client library has tidied."""
    reader, writer = await asyncio.open_connection(address, port, local_addr=(source, 0) if source else None)
    with contextlib.closing(writer):
        writer.write(
            "\r\n".join(
                (f"{method} {target} HTTP/1.1", f"Host: {host}", "Connection: close", *headers, "", "")
            ).encode()
        )
        head, _, body = (await reader.read()).partition(b"\r\n\r\n")
    first, *lines = head.decode().split("\r\n")
    fields = {name.lower(): value for name, _, value in (line.partition(": ") for line in lines)}
    echo = json.loads(body) if "json" in fields.get("content-type", "") else {}
    cookies = (line.partition(": ")[2].partition(";")[0] for line in lines if line.lower().startswith("set-cookie:"))
    return Answer(int(first.split()[1]), fields, body, echo, tuple(cookies))


async def output(*argv: str, stdin: bytes = b"") -> str:
    """Of a client program, without this shell's proxies."""
    if shutil.which(argv[0]) is None:
        missing(f"{argv[0]} is not installed")
    done = await asyncio.to_thread(
        subprocess.run, argv, input=stdin, capture_output=True, env={"PATH": os.environ["PATH"]}, timeout=120
    )
    return done.stdout.decode()
