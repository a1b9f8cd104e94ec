"""`/metrics` over mutual TLS, for users who currently have cluster-wide read access."""

import asyncio
import ssl

import pytest

from cloudless.aio.clock import SystemClock
from cloudless.coordinator import bootstrap
from cloudless.core.model import Role
from cloudless.identity.spiffe import server_name
from cloudless.identity.tls import MutualTls
from cloudless.testing.coordinator import running_coordinator


@pytest.fixture
async def coordinator(tmp_path):
    async with running_coordinator(tmp_path, metrics__listen_tls="127.0.0.1:0") as running:
        yield running


async def scrape(coordinator, context):
    """The answer, and the certificate that the coordinator showed."""
    host, port = coordinator.coordinator.metrics_tls_address.rsplit(":", 1)
    name = server_name(coordinator.trust_domain)
    reader, writer = await asyncio.open_connection(host, int(port), ssl=context, server_hostname=name)
    shown = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
    writer.write(b"GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n")
    answer = (await reader.read()).decode()
    writer.close()
    return answer, shown


async def test_only_cluster_wide_viewers_may_read_metrics(coordinator):
    who = {
        "prometheus": await coordinator.user("prometheus", (Role.VIEWER, "*")),
        "alice": await coordinator.user("alice", (Role.ADMIN, "shop")),
        "n1": await coordinator.node("n1"),
    }
    contexts = {name: MutualTls.of(credentials).dialling for name, credentials in who.items()}
    answer, _ = await scrape(coordinator, contexts["prometheus"])
    assert answer.startswith("HTTP/1.1 200 OK")
    assert "cloudless_node_info{" in answer
    for name in ("alice", "n1"):
        answer, _ = await scrape(coordinator, contexts[name])
        assert answer.startswith("HTTP/1.1 403")
        assert "is not a viewer of all namespaces" in answer
        assert "cloudless_" not in answer
    await coordinator.user("prometheus", (Role.VIEWER, "shop"))
    answer, _ = await scrape(coordinator, contexts["prometheus"])
    assert answer.startswith("HTTP/1.1 403"), "the same certificate, without the permission"


async def test_untrusted_clients_fail_the_handshake(coordinator):
    stranger = ssl.create_default_context()
    stranger.check_hostname, stranger.verify_mode = False, ssl.CERT_NONE
    try:
        answer, _ = await scrape(coordinator, stranger)
    except (ssl.SSLError, ConnectionError):
        answer = ""
    assert answer == ""


async def test_a_renewed_certificate_is_shown_at_the_next_handshake(coordinator):
    context = MutualTls.of(coordinator.admin).dialling
    _, before = await scrape(coordinator, context)
    running = coordinator.coordinator
    await bootstrap.certificate_renewer(running.config, running.identity, SystemClock()).renew_now()
    answer, after = await scrape(coordinator, context)
    assert answer.startswith("HTTP/1.1 200 OK")
    assert after != before
