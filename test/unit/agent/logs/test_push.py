"""What the agent sends to Loki and to an OTLP collector, and what it makes of their answers."""

from __future__ import annotations

import asyncio
import json
import ssl

import pytest
from opentelemetry.proto.collector.logs.v1 import logs_service_pb2 as otlp

from cloudless.agent.cli.doctor_logs import log_push_findings
from cloudless.agent.logs import push
from cloudless.agent.logs.chunks import LogChunk, LogSource
from cloudless.agent.logs.outbox import Outbox
from cloudless.api.v1 import control_pb2
from cloudless.config import AgentConfig, load
from cloudless.config.log_shipping import LogShippingConfig
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument, Unavailable
from cloudless.findings import OK, PROBLEM
from cloudless.problems.model import Facts
from cloudless.problems.rules import nodes
from cloudless.testing.addresses import free_port
from cloudless.testing.fakes.log_receiver import log_receiver
from cloudless.testing.network.certificates import self_signed

WEB, DB = LogSource("shop", "web", "web-abcde", "main"), LogSource("shop", "db", "db-abcde", "main")
CHUNKS = [LogChunk(WEB, 0, 7, b'"a"\r\n\xff\n', 8), LogChunk(DB, 0, 8, b"b\n", 3), LogChunk(WEB, 1, 9, b"c\n", 10)]


@pytest.fixture
def server():
    with log_receiver() as receiver:
        yield receiver


async def send(**settings) -> None:
    [pusher] = push.pushers(LogShippingConfig(**settings), "pi")
    try:
        await pusher.send(CHUNKS)
    finally:
        await pusher.close()


async def test_loki_gets_one_stream_for_each_container(server):
    await send(loki_url=server.url + "/")
    [(path, headers, body)] = server.requests
    assert (path, headers["Content-Type"]) == ("/loki/api/v1/push", "application/json")
    web, db = json.loads(body)["streams"]
    assert web["values"] == [["7", '"a"'], ["8", "\ufffd"], ["9", "c"]]
    assert " ".join(db["stream"].values()) == "db shop db db-abcde main pi"


async def test_a_collector_gets_one_resource_for_each_container(server):
    await send(otlp_url=server.url + "/otlp/v1/logs")
    [(path, _, body)] = server.requests
    web, _ = otlp.ExportLogsServiceRequest.FromString(body).resource_logs
    assert path == "/otlp/v1/logs"
    assert {each.key: each.value.string_value for each in web.resource.attributes}["service.name"] == "web"
    records = [(each.time_unix_nano, each.body.string_value) for each in web.scope_logs[0].log_records]
    assert records == [(7, '"a"'), (8, "\ufffd"), (9, "c")]


PARTIAL = otlp.ExportLogsServiceResponse(partial_success={"rejected_log_records": 2, "error_message": "too old"})


@pytest.mark.parametrize(
    ("answer", "error", "says"),
    [
        ((400, "text/plain", b"entry too\nfar behind\x1b"), InvalidArgument, "400: entry too far behind"),
        ((200, "application/x-protobuf", PARTIAL.SerializeToString()), InvalidArgument, "2 lines: too old"),
        ((400, "text/plain", b"Client sent an HTTP request to an HTTPS server."), Unavailable, "HTTPS"),
        ((200, "text/html", b"<h1>Log in</h1>"), Unavailable, "a web page"),
        ((302, "text/plain", b""), Unavailable, "302"),
        ((401, "text/plain", b"bad token hunter2"), Unavailable, "bad token [redacted]"),
        ((404, "text/plain", b"x" * 20_000), Unavailable, "404"),
        ((429, "text/plain", b""), Unavailable, "429"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
async def test_only_an_answer_about_the_lines_drops_them(server, tmp_path, answer, error, says):
    server.answer, headers = answer, tmp_path / "headers"
    headers.write_text("# for the tenant\nAuthorization: Bearer hunter2\r\n\nX-Scope-OrgID:home\n")
    with pytest.raises(error) as caught:
        await send(otlp_url=server.url, otlp_headers_file=headers)
    assert says in caught.value.message
    assert len(caught.value.message) < 400
    [(_, sent, _)] = server.requests
    assert (sent["Authorization"], sent["X-Scope-OrgID"]) == ("Bearer hunter2", "home")


@pytest.mark.parametrize("content", [None, "hunter2", "A: hunter2\x01", "A: " + "hunter2" * 3000], ids=range(4))
async def test_a_bad_headers_file_is_named_and_not_quoted(server, tmp_path, content):
    if content is not None:
        (tmp_path / "headers").write_text(content)
    with pytest.raises(FailedPrecondition, match="headers") as caught:
        await send(loki_url=server.url, loki_headers_file=tmp_path / "headers")
    assert "hunter2" not in str(caught.value)
    assert not server.requests


async def test_a_private_ca_must_be_named(tmp_path):
    for name, data in self_signed("localhost").items():
        (tmp_path / name).write_bytes(data)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "tls.crt", tmp_path / "tls.key")
    with log_receiver(context) as server:
        with pytest.raises(Unavailable) as caught:
            await send(loki_url=f"https://localhost:{server.port}")
        assert caught.value.remedy == "set log_shipping.ca_file"
        await send(loki_url=f"https://localhost:{server.port}", ca_file=tmp_path / "tls.crt")
    assert len(server.requests) == 1


@pytest.mark.parametrize("url", ["loki:3100", "ftp://loki", "http://", "http://a b", "https://me:hunter2@loki/"])
def test_a_bad_url_is_refused_at_the_start(url):
    with pytest.raises(CloudlessError, match="URL") as caught:
        load(AgentConfig, "agent", [f"--log-shipping-loki-url={url}"], {})
    assert "hunter2" not in str(caught.value)


def test_doctor_tries_each_destination(server):
    settings = LogShippingConfig(loki_url=server.url, otlp_url=f"http://127.0.0.1:{free_port()}")
    loki, collector = log_push_findings(AgentConfig(log_shipping=settings))
    assert (loki.level, collector.level) == (OK, PROBLEM)
    assert "log_shipping.otlp_url" in collector.remedy
    assert not list(log_push_findings(AgentConfig()))


async def test_a_failing_push_is_a_problem_of_its_node_until_it_recovers(tmp_path):
    outbox, attempts, seen = Outbox(tmp_path / "loki", bytes_max=2**20), asyncio.Queue(), []

    async def destination(_) -> None:
        seen.append(push.failing([outbox]))
        if len(seen) == 1:
            raise Unavailable("cannot send to http://user:hunter2@loki")
        attempts.put_nowait(None)

    delivery = asyncio.create_task(outbox.deliver(destination, interval_s=0))
    for _ in range(2):
        await outbox.put(CHUNKS)
        await attempts.get()
    delivery.cancel()
    assert seen == [(), ("loki",), ()]

    view = control_pb2.NodeView(node={"id": "pi", "state": "NODE_STATE_READY"}, usage={"failing_log_pushes": seen[1]})
    (problem,) = nodes.problems(Facts(0, nodes=[view]))
    assert (problem.name, problem.reason) == ("pi", "LogPushFailing")
    assert "log_shipping.loki_url" in problem.cause
