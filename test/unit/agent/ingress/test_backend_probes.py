"""The probes of an ingress node, with real servers and the real HAProxy."""

from __future__ import annotations

import asyncio
import contextlib
import os
import ssl
from dataclasses import replace

import pytest

from cloudless.agent.channels import listeners
from cloudless.agent.ingress.health import ledger, monitor
from cloudless.agent.ingress.health.ledger import Outcome
from cloudless.agent.ingress.health.probe import USER_AGENT, probe
from cloudless.agent.ingress.health.targets import Target
from cloudless.agent.ingress.placeholder import _pem
from cloudless.agent.network.quiet_ports import QUIET_PORTS
from cloudless.resources.ingress.options import IngressBackendTls
from cloudless.testing.addresses import free_port
from cloudless.testing.network.echo_server import grpc_echo, http_echo
from cloudless.testing.network.ingress_node import ask, local_ingress, route

OK = b"HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\nconnection: close\r\n\r\n"


@contextlib.asynccontextmanager
async def server(answer, port=0):
    """`answer` gets a request and its source port, and returns the bytes to send, or None to hang."""

    async def serve(reader, writer):
        with contextlib.closing(writer), contextlib.suppress(OSError):
            if (said := answer(await reader.read(4096), writer.get_extra_info("peername")[1])) is None:
                await reader.read()
            else:
                writer.write(said)

    async with await asyncio.start_server(serve, "127.0.0.1", port) as listening:
        yield listening.sockets[0].getsockname()[1]


def target(port, **fields):
    return Target("id", "127.0.0.1", port, **fields)


@pytest.mark.parametrize(
    ("said", "outcome"),
    [
        (OK, Outcome()),
        (b"HTTP/1.0 501 Unsupported method\r\n\r\n", Outcome()),
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", Outcome()),
        (b"HTTP/1.1 502 Bad Gateway\r\n\r\n", Outcome("Errors", "502")),
        (b"-ERR unknown command 'GET'\r\n", Outcome("Protocol")),
        (b"", Outcome("Closed")),
        (None, Outcome("Timeout")),
    ],
)
async def test_any_status_is_an_answer_and_each_failure_has_its_cause(said, outcome):
    async with server(lambda *_: said) as port:
        assert await probe(target(port, timeout_ms=50 if said is None else 60_000), thorough=False) == outcome


async def test_a_probe_names_the_protocol_that_the_port_speaks(tmp_path):
    _pem(pem := tmp_path / "key.pem")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pem)
    trusting = IngressBackendTls(insecure_skip_verify=True)
    async with http_echo("a") as plain, http_echo("b", tls=context) as secure, grpc_echo() as h2c:
        for speaks, port in (("http", plain), ("https", secure), ("h2c", h2c)):
            for protocol in ("http", "https", "h2c"):
                asked = target(port, protocol=protocol, tls=trusting if protocol == "https" else None)
                expected = Outcome() if protocol == speaks else Outcome("Protocol", speaks)
                assert await probe(asked, thorough=False) == expected, (speaks, protocol)
        strict = target(secure, protocol="https", tls=replace(trusting, insecure_skip_verify=False), host="a.test")
        assert (await probe(strict, thorough=False)).cause == "Certificate"
    assert await probe(target(free_port()), thorough=False) == Outcome("Refused")


async def test_the_probe_of_a_workload_that_may_sleep_comes_from_a_quiet_port():
    seen = []
    async with server(lambda request, source: seen.append((request, source)) or OK) as port:
        await probe(target(port, may_sleep=True, host="a.test", path="/api"), thorough=False)
    ((request, source),) = seen
    assert request.startswith(b"OPTIONS /api HTTP/1.1\r\nHost: a.test\r\n")
    assert source in QUIET_PORTS


async def test_failing_requests_cause_a_probe_and_real_answers_outweigh_it(tmp_path, monkeypatch):
    monkeypatch.setattr(monitor, "POLL_S", 0.05)
    monkeypatch.setattr(ledger, "RECHECK_S", 0.05)
    port, serves = free_port(), {"probes", "clients"}

    def answer(request, _):
        return OK if ("probes" if USER_AGENT.encode() in request else "clients") in serves else b""

    async with local_ingress(tmp_path) as ingress:

        def causes():
            return [each.cause for each in ingress.report.backends.failures]

        ingress.serve("a", port)
        await ingress.apply(route("a.test"))
        await ingress.until(lambda: causes() == ["Refused"])
        async with server(answer, port):
            await ingress.until(lambda: ingress.report.backends.answered and not causes())
            serves.clear()
            async with asyncio.timeout(60):
                while causes() != ["Closed"]:
                    assert (await ask(ingress.port, "a.test", method="POST")).status == 502
            assert not ingress.report.backends.answered
            serves.add("clients")
            async with asyncio.timeout(60):
                while causes():
                    assert (await ask(ingress.port, "a.test")).status == 404


async def test_the_listeners_of_a_process_are_its_own():
    async with server(lambda *_: OK) as port:
        assert port in listeners.listeners_of([os.getpid()]).ports
        other = await asyncio.create_subprocess_exec("cat", stdin=asyncio.subprocess.PIPE)
        assert listeners.listeners_of([other.pid]).ports == ()
        await other.communicate(b"")


def test_a_listener_on_loopback_is_told_apart():
    def table(*rows):
        return "header\n" + "".join(f"0: {local} 0:0 {state} 0:0 0:0 0 0 0 7\n" for local, state in rows)

    v4 = table(("0100007F:0BB8", "0A"), ("00000000:0050", "0A"), ("0B00007F:0035", "0A"), ("0200A00A:0051", "01"))
    v6 = table(("00000000000000000000000001000000:0BB9", "0A"), ("0000000000000000FFFF00000100007F:0050", "0A"))
    found = listeners.parse([v4, v6], inodes=None)
    assert (found.ports, found.loopback_ports) == ((80,), (3000, 3001))
