"""Logs hide secrets, metrics answer on their listener, settings load from every source."""

import asyncio
import contextlib
import contextvars
import errno
import io
import json
from types import SimpleNamespace

import pytest
import structlog

from cloudless.config import LogConfig, MetricsConfig
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.observe import log, metrics


@pytest.fixture
def logged():
    stream = io.StringIO()
    log.configure(LogConfig(), "test", stream=stream)
    yield lambda: [json.loads(line) for line in stream.getvalue().splitlines()]
    structlog.reset_defaults()


def test_lines_are_json_with_component_and_level(logged):
    structlog.get_logger("x").info("replica.started", replica="web-1")
    (line,) = logged()
    assert line["event"] == "replica.started"
    assert line["component"] == "test"
    assert line["level"] == "info"
    assert line["replica"] == "web-1"


def test_lines_include_the_current_call(logged):
    def serve():
        log.SERVED.set(SimpleNamespace(request_id="r-1", method="/a/b"))
        structlog.get_logger("x").info("replica.started")
        structlog.get_logger("x").info("replica.stopped", method="SIGTERM")

    contextvars.copy_context().run(serve)
    structlog.get_logger("x").info("replica.lost")
    within, own, outside = logged()
    assert (within["request_id"], within["method"]) == ("r-1", "/a/b")
    assert (own["request_id"], own["method"]) == ("r-1", "SIGTERM")
    assert not {"request_id", "method"} & outside.keys()


def test_secrets_never_reach_the_log(logged):
    jwt = "eyJhbGciOiJFZERTQSJ9.eyJzdWIiOiJub2RlLSoifQ.c2lnbmF0dXJlLWhlcmU"
    structlog.get_logger("x").info(
        "token.created",
        token=jwt,
        text=f"use {jwt} now",
        pem="-----BEGIN PRIVATE KEY-----\nabc",
        db_password="hunter2",
        token_id="t1",
        inside=[{"password": "hunter2", "text": jwt}, (jwt,)],
    )
    try:
        raise ValueError(f"cannot read {jwt}")
    except ValueError:
        structlog.get_logger("x").error("enrollment.failed", exc_info=True)
    line, failed = logged()
    assert "ValueError: cannot read [redacted]" in failed["exception"]
    text = json.dumps([line, failed])
    assert jwt not in text
    assert "hunter2" not in text
    assert "abc" not in text
    assert line["token_id"] == "t1"


def test_control_characters_are_escaped():
    stream = io.StringIO()
    log.configure(LogConfig(format="text"), "test", stream=stream)
    try:
        structlog.get_logger("x").info("node.refused", name="a\x1b[2J", cause="b\x9b2J\nforged", words=["\x1b[2J"])
        try:
            raise ValueError("\x1b[2J")
        except ValueError:
            structlog.get_logger("x").error("node.failed", exc_info=True)
    finally:
        structlog.reset_defaults()
    first, second, *traceback = stream.getvalue().splitlines()
    assert r"name=a\x1b[2J" in first
    assert "node.failed" in second
    assert traceback[-1] == r"ValueError: \x1b[2J"
    assert stream.getvalue().replace("\n", "").isprintable()


class Failing(io.StringIO):
    """A stream whose first write fails."""

    failure: Exception | None = None

    def flush(self):
        failure, self.failure = self.failure, None
        if failure is not None:
            raise failure


@pytest.mark.parametrize(
    "failure", [OSError(errno.ENOSPC, "No space left on device"), BrokenPipeError(), ValueError("closed file")]
)
def test_write_errors_do_not_fail_the_caller(failure):
    stream = Failing()
    log.configure(LogConfig(), "test", stream=stream)
    try:
        stream.failure = failure
        structlog.get_logger("x").info("lost")
        structlog.get_logger("x").error("written")
    finally:
        structlog.reset_defaults()
    assert json.loads(stream.getvalue().splitlines()[-1])["event"] == "written"


@pytest.mark.parametrize("config", [LogConfig(level="loud"), LogConfig(format="xml")])
def test_bad_log_settings_are_refused(config):
    with pytest.raises(InvalidArgument):
        log.configure(config, "test")


async def _get(address: str, path: str, method: str = "GET") -> tuple[int, str]:
    host, port = address.rsplit(":", 1)
    reader, writer = await asyncio.open_connection(host, int(port))
    writer.write(f"{method} {path} HTTP/1.1\r\nHost: x\r\n\r\n".encode())
    answer = (await reader.read()).decode()
    writer.close()
    return int(answer.split(" ")[1]), answer.split("\r\n\r\n", 1)[1]


async def test_metrics_health_and_unknown_paths():
    healthy = True
    server = await metrics.serve(MetricsConfig(listen="127.0.0.1:0"), health=lambda: healthy)
    assert server is not None
    status, body = await _get(server.address, "/metrics")
    assert status == 200
    assert "cloudless_build_info" in body
    assert (await _get(server.address, "/healthz"))[0] == 200
    healthy = False
    assert (await _get(server.address, "/healthz"))[0] == 503
    assert (await _get(server.address, "/"))[0] == 404
    assert (await _get(server.address, "/metrics", "POST"))[0] == 405
    with pytest.raises(FailedPrecondition, match="cannot listen"):
        await metrics.serve(MetricsConfig(listen=server.address), health=lambda: True)
    await server.close()


async def test_slow_clients_do_not_block_scrapes(monkeypatch):
    monkeypatch.setattr(metrics, "_REQUEST_TIMEOUT_S", 0.2)
    monkeypatch.setattr(metrics, "_REQUESTS_AT_ONCE", 2)
    server = await metrics.serve(MetricsConfig(listen="127.0.0.1:0"), health=lambda: True)
    assert server is not None
    host, port = server.address.rsplit(":", 1)
    silent = [await asyncio.open_connection(host, int(port)) for _ in range(2)]
    for _, writer in silent:
        writer.write(b"GET /metrics HTTP/1.1\r\n")
    await asyncio.sleep(0)
    surplus, writer = await asyncio.open_connection(host, int(port))
    with contextlib.suppress(ConnectionError):
        assert await surplus.read() == b""
    writer.close()
    for reader, writer in silent:
        with contextlib.suppress(ConnectionError):
            assert await reader.read() == b""
        writer.close()
    assert (await _get(server.address, "/healthz"))[0] == 200
    await server.close()


@pytest.mark.slow
async def test_request_timeout_excludes_metric_collection(monkeypatch):
    async def slowly():
        monkeypatch.setattr(metrics, "_REQUEST_TIMEOUT_S", 60)
        await asyncio.sleep(3.1)

    monkeypatch.setattr(metrics, "_REQUEST_TIMEOUT_S", 3)
    server = await metrics.serve(MetricsConfig(listen="127.0.0.1:0"), health=lambda: True, prepare=slowly)
    assert (await _get(server.address, "/metrics"))[0] == 200
    await server.close()


async def test_metrics_switched_off_or_misspelt():
    assert await metrics.serve(MetricsConfig(listen=""), health=lambda: True) is None
    with pytest.raises(InvalidArgument):
        await metrics.serve(MetricsConfig(listen="nine-thousand"), health=lambda: True)
