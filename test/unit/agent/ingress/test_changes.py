"""The real HAProxy through changes, restarts and failures."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import socket
from collections import Counter
from dataclasses import replace
from pathlib import Path

import aiohttp
import grpc
import pytest
from prometheus_client import REGISTRY

from cloudless.agent.ingress import access_log, processes, proxy, tables
from cloudless.agent.runtime.process import memory
from cloudless.api.v1.ingress_table_pb2 import IngressCertificate, IngressTable, IngressUser, IngressUserList
from cloudless.core.service import CatalogueNode, CatalogueReplica, ServiceEndpoint
from cloudless.core.spec import Metadata
from cloudless.resources.networkpolicy.model import NetworkPolicy, NetworkPolicyRules, NetworkPolicySpec
from cloudless.testing.missing import missing
from cloudless.testing.network.certificates import self_signed
from cloudless.testing.network.echo_server import grpc_echo, http_echo
from cloudless.testing.network.ingress_node import NAMESPACE, LocalIngress, ask, local_ingress, require_haproxy, route
from cloudless.testing.waiting import eventually

HOST = {"Host": "x.test"}
SHA1 = "{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="


def renewed() -> list[IngressCertificate]:
    data = {name: value.decode() for name, value in self_signed("x.test").items()}
    return [IngressCertificate(id="c", hosts=["x.test"], chain_pem=data["tls.crt"], key_pem=data["tls.key"])]


def root_of(ingress: LocalIngress) -> Path:
    root = memory.find(ingress.directory)
    assert root is not None
    return root


@pytest.mark.slow
async def test_no_request_fails_during_changes_and_streams_stay_open(
    ingress: LocalIngress, replicas: dict[str, int], client: aiohttp.ClientSession
) -> None:
    if require_haproxy().version < (2, 6):
        missing("HAProxy 2.6, which keeps idle connections across a reload")
    answers: Counter[str] = Counter()

    async def load(url: str) -> None:
        while True:  # POST, which neither the client nor the proxy repeats
            async with client.post(
                url, data=b"x", headers=HOST, ssl=False, server_hostname=None if "http:" in url else "x.test"
            ) as answer:
                assert answer.status == 200
                answers[(await answer.json())["name"]] += 1

    async def more(name: str) -> None:
        wanted = answers[name] + 20
        await ingress.until(lambda: answers[name] >= wanted or any(each.done() for each in clients))

    options = [("grpc.default_authority", "rpc.test"), ("grpc.enable_http_proxy", 0)]
    async with (
        grpc_echo() as rpc,
        grpc.aio.insecure_channel(f"127.0.0.1:{ingress.port}", options) as channel,
        contextlib.AsyncExitStack() as versions,  # a starved thread of the proxy may still have a request for each
    ):
        ingress.serve("rpc", rpc)
        others = route("rpc.test", service="rpc", protocol="h2c", timeout_ms=600_000), route("ws.test", service="d")
        await ingress.apply(route("x.test"), *others, certificates=renewed())
        websocket = await client.ws_connect(ingress.url, headers={"Host": "ws.test"})
        stream = channel.stream_stream("/echo.Echo/Stream")()
        await stream.write(b"before")
        assert await stream.read() == b"before"
        clients = [
            asyncio.create_task(load(url)) for url in (ingress.url, f"https://127.0.0.1:{ingress.https_port}") * 2
        ]
        try:
            await more("a")
            for number in range(5):  # a rollout
                ingress.serve("a", await versions.enter_async_context(http_echo(f"v{number}")))
                await more(f"v{number}")
                ingress.serve("a", replicas["a"])
                await more("a")
            await ingress.apply(route("x.test", service="b"), *others, certificates=renewed())
            await more("b")
            pid = ingress.pid
            await ingress.stop()
            await more("b")
            ingress.start()
            await ingress.until(lambda: ingress.report.revision)
            assert ingress.pid == pid
            await ingress.apply(route("x.test", service="b"), *others, route("new.test"), certificates=renewed())
            await more("b")
        finally:
            for each in clients:
                each.cancel()
            ended = await asyncio.gather(*clients, return_exceptions=True)
        assert all(isinstance(each, asyncio.CancelledError) for each in ended), ended
        await websocket.send_str("after")
        assert await websocket.receive_str() == "d: after"
        await stream.write(b"after")
        assert await stream.read() == b"after"
        assert await channel.unary_unary("/echo.Echo/Once")(b"new") == b"new"


async def test_an_idle_connection_gets_the_new_routes(ingress: LocalIngress, client: aiohttp.ClientSession) -> None:
    if require_haproxy().version < (2, 6):
        missing("HAProxy 2.6, which keeps idle connections across a reload")
    await ingress.apply(route("x.test"))
    async with client.post(ingress.url, headers=HOST) as answer:
        assert (await answer.json())["name"] == "a"
    await ingress.apply(route("x.test", service="b", id="other"))  # the same id would need no reload
    async with client.post(ingress.url, headers=HOST) as answer:
        echo = await answer.json()
    assert (echo["name"], echo["headers"]["x-forwarded-for"]) == ("b", "127.0.0.1")


@pytest.mark.slow
async def test_the_number_of_old_processes_is_limited(
    ingress: LocalIngress, client: aiohttp.ClientSession, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(proxy, "PROCESSES_MAX", 2)
    sockets = []
    for number, count in enumerate((20, 1, 0)):
        await ingress.apply(route("x.test"), route(f"{number}.test"))
        sockets += [await client.ws_connect(ingress.url, headers=HOST) for _ in range(count)]
    assert len(processes.running(root_of(ingress))) == 2
    await sockets[0].send_str("the busier one stays")
    assert await sockets[0].receive_str() == "a: the busier one stays"


@pytest.mark.slow
async def test_a_crashed_proxy_is_restarted_and_a_withdrawn_one_is_removed(ingress: LocalIngress) -> None:
    await ingress.apply(route("x.test"))
    pid, root = ingress.pid, root_of(ingress)
    if os.geteuid() == 0:
        status = dict(
            line.split(":\t") for line in Path(f"/proc/{pid}/status").read_text().splitlines() if ":\t" in line
        )
        assert "0" not in (*status["Uid"].split(), *status["Gid"].split(), *status["Groups"].split())
        assert int(status["CapEff"], 16) == 0
        assert Path(os.readlink(f"/proc/{pid}/root")) == root / "jail"
    os.kill(pid, signal.SIGKILL)
    await ingress.until(lambda: ingress.pid not in (0, pid))
    assert (await ask(ingress.port, "x.test")).status == 200
    ingress.node.take(IngressTable(revision=9))
    await ingress.task
    assert not processes.running(root)
    assert not root.exists()
    assert not ingress.directory.exists()


async def test_no_secret_is_on_disk_and_a_reboot_fails_closed(ingress: LocalIngress) -> None:
    users = IngressUserList(id="u", users=[IngressUser(name="ann", password_hash=SHA1)])
    await ingress.apply(
        route("x.test", "/admin", user_list="u"), route("x.test"), user_lists=[users], certificates=renewed()
    )
    stored = b"".join(each.read_bytes() for each in ingress.directory.iterdir() if each.is_file())
    assert b"x.test" in stored
    assert b"PRIVATE KEY" not in stored
    assert SHA1.encode() not in stored
    await ingress.stop()
    processes.stop(processes.running(root_of(ingress)))
    memory.remove(ingress.directory)
    ingress.start()
    await ingress.until(lambda: ingress.report.revision)
    assert [(await ask(ingress.port, "x.test", path)).status for path in ("/", "/admin")] == [200, 503]


def test_a_table_of_version_1_is_read() -> None:
    table = tables.load(Path(__file__).parents[3] / "golden" / "ingress", fabric="test")
    assert table is not None
    assert list(table.routes) == [route("x.test", "/admin", user_list="u")]


async def test_a_stale_catalogue_does_not_replace_the_endpoints_of_an_adopted_proxy(
    ingress: LocalIngress, replicas: dict[str, int]
) -> None:
    await ingress.apply(route("x.test"))
    await ingress.stop()
    (root_of(ingress) / "steered").write_text("7")
    ingress.serve("a", replicas["b"])
    ingress.start()
    await ingress.apply(route("x.test"))
    assert (await ask(ingress.port, "x.test")).echo["name"] == "a"
    ingress.catalogue.told = True
    ingress.catalogue.announce()
    await eventually(lambda: ask(ingress.port, "x.test"), lambda answer: answer.echo["name"] == "b")


async def test_a_network_policy_is_honoured_and_reported(ingress: LocalIngress, replicas: dict[str, int]) -> None:
    await ingress.apply(route("x.test"))
    member = CatalogueReplica(f"r{replicas['a']}", NAMESPACE)
    ingress.catalogue.nodes["here"] = CatalogueNode("here", members=(member,))
    spec = NetworkPolicySpec(ingress=NetworkPolicyRules(()))
    ingress.catalogue.policies[NAMESPACE, "none"] = NetworkPolicy(Metadata("none", NAMESPACE), spec)
    ingress.catalogue.announce()
    await ingress.until(lambda: ingress.report.rejected)
    assert "network policy" in ingress.report.rejected[0].message
    assert (await ask(ingress.port, "x.test")).status == 503


async def test_an_external_address_cannot_be_a_replica(ingress: LocalIngress, replicas: dict[str, int]) -> None:
    external = ServiceEndpoint(address="127.0.0.1", ports=(replicas["a"],))
    ingress.catalogue.services[NAMESPACE, "a"] = replace(
        ingress.catalogue.services[NAMESPACE, "a"], endpoints=(external,)
    )
    await ingress.apply(route("x.test"))
    assert (await ask(ingress.port, "x.test")).status == 200
    ingress.catalogue.nodes["other"] = CatalogueNode("other", subnets=("127.0.0.0/24",))
    ingress.catalogue.announce()
    await ingress.until(lambda: ingress.report.rejected)
    assert (await ask(ingress.port, "x.test")).status == 503


@pytest.mark.slow
async def test_a_missing_program_and_a_taken_port_are_reported(tmp_path: Path) -> None:
    link = tmp_path / "haproxy"
    async with local_ingress(tmp_path, program=str(link)) as ingress:
        with (
            socket.create_server(("127.0.0.1", ingress.port), reuse_port=True),
            socket.create_server(("127.0.0.1", ingress.https_port), reuse_port=True),
        ):
            ingress.send(route("x.test"))
            await ingress.until(lambda: ingress.report.reason)
            assert (ingress.report.reason, ingress.report.revision) == ("ProxyMissing", 0)
            assert "apt-get install haproxy" in ingress.report.message
            link.symlink_to(require_haproxy().path)
            await ingress.until(lambda: ingress.report.reason != "ProxyMissing")
            assert ingress.report.reason == "PortTaken"
            assert str(ingress.port) in ingress.report.message
        await ingress.until(lambda: ingress.report.revision and not ingress.report.closed)
        assert (ingress.report.reason, ingress.report.addresses) == ("", [f"127.0.0.1:{ingress.port}"])


async def test_https_is_served_while_another_program_has_the_port_of_http(tmp_path: Path) -> None:
    async with local_ingress(tmp_path) as ingress:
        with socket.create_server(("127.0.0.1", ingress.port), reuse_port=True):
            for host in ("x.test", "y.test"):
                await ingress.apply(route(host))
                assert [(each.reason, each.port) for each in ingress.report.closed] == [("PortTaken", ingress.port)]
                assert (ingress.report.addresses, len(ingress.report.https_addresses)) == ([], 1)
                socket.create_connection(("127.0.0.1", ingress.https_port)).close()
                await ingress.stop()
                ingress.start()
        await ingress.until(lambda: ingress.report.addresses)
        assert (ingress.report.closed, len(ingress.report.https_addresses)) == ([], 1)


async def test_metrics_outlast_a_reload_and_the_log_has_no_secrets(ingress: LocalIngress) -> None:
    labels = {"namespace": NAMESPACE, "ingress": "web", "host": "x.test", "path": "/"}

    async def counted(name: str, count: int, **more: str) -> None:
        async def sample() -> float | None:
            await ingress.node.proxy.refresh_metrics()
            return REGISTRY.get_sample_value(f"cloudless_ingress_{name}", more)

        await eventually(sample, lambda value: value == count, what=name)

    for number in (1, 2):
        await ingress.apply(route("x.test"), route(f"{number}.test"))
        await ask(ingress.port, "x.test", "/page?token=hunter2", "Authorization: hunter2", "Cookie: hunter2")
        await counted("requests_total", number, **labels, code="2xx")
    await ask(ingress.port, "other.test")
    await counted("unrouted_requests_total", 1)
    await counted("endpoints", 1, **labels)
    file = ingress.directory / access_log.FILE
    await ingress.until(lambda: file.exists() and "/page" in file.read_text())
    line = next(each for each in file.read_text().splitlines() if "/page" in each)
    assert " 127.0.0.1 shop:web:" in line
    assert " http x.test 200 " in line
    assert line.endswith(" GET /page")
    assert "hunter2" not in file.read_text()


async def test_the_log_is_rotated_and_outlasts_a_restart_of_the_agent(tmp_path: Path) -> None:
    async with local_ingress(tmp_path, access_log_bytes=1024) as ingress:
        await ingress.apply()
        await ingress.stop()
        assert (await ask(ingress.port, "x.test", "/" + "x" * 1000)).status == 404
        ingress.start()
        file, rotated = ingress.directory / access_log.FILE, ingress.directory / access_log.ROTATED_FILE
        await ingress.until(rotated.exists)
        assert "x" * 500 in rotated.read_text()
        await ask(ingress.port, "x.test", "/again")
        await ingress.until(lambda: file.exists() and "/again" in file.read_text())
        assert file.stat().st_size < 1024
