"""Serves the ingresses of translated manifests with the real proxy, and records exchanges with any proxy."""

from __future__ import annotations

import asyncio
import contextlib
import gzip
import http.client
import json
import socket
import ssl
from collections.abc import AsyncIterator, Iterable, Mapping
from pathlib import Path
from typing import Final

import yaml
from aiohttp import web

from cloudless.api.v1.ingress_table_pb2 import IngressCertificate, IngressUser, IngressUserList
from cloudless.coordinator.network.ingress.table import routes_message
from cloudless.manifest import Source, parse
from cloudless.resources.ingress.hosts import tls_of
from cloudless.testing.network.certificates import self_signed
from cloudless.testing.network.ingress_node import NAMESPACE, local_ingress
from cloudless.testing.network.projects import effective_specs

HASH: Final = "{SHA}GpHWL3ymc5liWkNopqtdSjuqYHM="
AUTHORIZATION: Final = "Authorization: Basic YWw6cHc="  # al, with the password of HASH


def _respond(name: str, request: web.BaseRequest) -> web.Response:
    if name != "checker":
        seen = {f"saw {key.lower()}": ", ".join(request.headers.getall(key)) for key in request.headers}
        body = json.dumps({"backend": name, "target": request.raw_path, **seen}).ljust(2048)  # enough to compress
        return web.json_response(text=body, headers={"X-Powered-By": "echo"})
    if "session" not in request.cookies:
        return web.Response(status=int(request.query.get("deny", 302)), headers={"Location": "https://login.test/"})
    asked = " ".join(request.headers.get(f"X-Forwarded-{each}", "") for each in ("Method", "Proto", "Host", "Uri"))
    return web.Response(headers={"Remote-User": "al", "Remote-Asked": asked, "Remote-Other": "x"})


@contextlib.asynccontextmanager
async def backends(directory: Path) -> AsyncIterator[dict[str, int]]:
    """The ports of `web`, `api` and `tls`, which describe each request, and of `checker`, which wants a cookie."""
    (pem := directory / "backend.pem").write_bytes(b"".join(self_signed("backend.test").values()))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pem)
    ports = {}
    async with contextlib.AsyncExitStack() as stack:
        for name in ("web", "api", "tls", "checker"):

            async def answer(request: web.BaseRequest, name: str = name) -> web.Response:
                await request.read()
                return _respond(name, request)

            runner = web.ServerRunner(web.Server(answer, access_log=None), shutdown_timeout=1)
            await runner.setup()
            stack.push_async_callback(runner.cleanup)
            await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=context if name == "tls" else None).start()
            ports[name] = runner.addresses[0][1]
        yield ports


@contextlib.asynccontextmanager
async def serving(directory: Path, services: Mapping[str, int], *documents: object) -> AsyncIterator[dict[str, int]]:
    """Yields the proxy's port for each scheme. Each service's port is 80, and each secret has the user of HASH."""
    parsed = parse([Source("site.yaml", yaml.safe_dump_all(documents, sort_keys=False))])
    assert not parsed.problems, "\n".join(map(str, parsed.problems))
    async with serving_documents(directory, services, parsed.documents) as ports:
        yield ports


@contextlib.asynccontextmanager
async def serving_documents(
    directory: Path, services: Mapping[str, int], documents: Iterable[object]
) -> AsyncIterator[dict[str, int]]:
    specs = {(NAMESPACE, name): spec for name, spec in effective_specs(documents).items()}
    routes, user = routes_message(specs), IngressUser(name="al", password_hash=HASH)
    users = [IngressUserList(id=name, users=[user]) for name in {each.user_list for each in routes} - {""}]
    hosts = sorted({host for spec in specs.values() for host, tls in tls_of(spec).items() if tls.issuer != "none"})
    pair = {key: value.decode() for key, value in self_signed("any.test", *hosts).items()}
    certificate = IngressCertificate(id="c", hosts=hosts, chain_pem=pair["tls.crt"], key_pem=pair["tls.key"])
    async with local_ingress(directory) as node:
        for name, port in services.items():
            node.serve(name, port)
        await node.apply(*routes, user_lists=users, certificates=[certificate] if hosts else [])
        assert not node.report.rejected, node.report.rejected
        yield {"http": node.port, "https": node.https_port}


async def exchange(ports: Mapping[str, int], request: str) -> dict[str, str]:
    """Sends `[METHOD ]URL[ | HEADER]...`. Returns the status, the response's headers and what the backend saw."""
    return await asyncio.to_thread(_exchange, ports, request)


def _exchange(ports: Mapping[str, int], request: str) -> dict[str, str]:
    first, *headers = request.split(" | ")
    method, _, url = first.rpartition(" ")
    scheme, _, host, target = url.split("/", 3)
    body = "x" * 100 * (method == "POST")
    headers += [f"Content-Length: {len(body)}"] if body else []
    with contextlib.ExitStack() as stack:
        link = stack.enter_context(socket.create_connection(("127.0.0.1", ports[scheme[:-1]]), timeout=60))
        if scheme == "https:":
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            link = stack.enter_context(context.wrap_socket(link, server_hostname=host))
        link.sendall(
            "\r\n".join([f"{method or 'GET'} /{target} HTTP/1.1", f"Host: {host}", *headers, "", body]).encode()
        )
        response = stack.enter_context(http.client.HTTPResponse(link))
        response.begin()
        data = response.read()
    found = {"status": str(response.status), **{key.lower(): response.getheader(key, "") for key in response.headers}}
    if "json" in found.get("content-type", ""):
        found |= json.loads(gzip.decompress(data) if "content-encoding" in found else data)
    return found
