"""The limits on callers without a valid credential."""

import asyncio
from types import SimpleNamespace
from unittest import mock

import pytest

from cloudless.coordinator.rpc.connections import probation
from cloudless.coordinator.rpc.interceptors import failure_limit
from cloudless.errors import ResourceExhausted
from cloudless.testing.waiting import eventually

PEER = "ipv4:192.0.2.7:4000"


def test_failure_limit_recovers_and_is_per_address():
    clock = SimpleNamespace(ms=0, monotonic_ms=lambda: clock.ms)
    limit = failure_limit.FailureLimit(clock)
    for _ in range(failure_limit.BURST):
        limit.check(PEER)
        limit.failed(PEER)
    with pytest.raises(ResourceExhausted):
        limit.check("ipv4:192.0.2.7:4001")
    limit.check("ipv4:192.0.2.8:4000")
    clock.ms += failure_limit.INTERVAL_MS
    limit.check(PEER)


def test_only_the_latest_sources_are_remembered(monkeypatch):
    monkeypatch.setattr(failure_limit, "SOURCES_MAX", 2)
    monkeypatch.setattr(failure_limit, "BURST", 1)
    limit = failure_limit.FailureLimit(SimpleNamespace(monotonic_ms=lambda: 0))
    for host in (7, 8, 9):
        limit.failed(f"ipv4:192.0.2.{host}:1")
    limit.check(PEER)
    with pytest.raises(ResourceExhausted):
        limit.check("ipv4:192.0.2.8:1")


def _connect(waiting, *, host="192.0.2.7", certificate=None):
    inner, transport = mock.Mock(), mock.Mock()
    extra = {"ssl_object": SimpleNamespace(getpeercert=lambda binary_form: certificate), "peername": (host, 4000)}
    transport.get_extra_info = extra.get
    guard = waiting.guard(lambda: inner)()
    guard.connection_made(transport)
    return guard, inner, transport


def _receive(guard, data):
    guard.get_buffer(-1)[: len(data)] = data
    guard.buffer_updated(len(data))


async def test_reading_pauses_at_the_limit_and_nothing_is_lost_on_admission():
    waiting = probation.Probation()
    guard, inner, transport = _connect(waiting)
    _receive(guard, b"a" * probation.BYTES_MAX + b"rest")
    _receive(_connect(waiting, host="192.0.2.8")[0], b"b" * (probation.BYTES_MAX + 10))  # into the same buffer
    assert inner.data_received.call_args_list == [mock.call(b"a" * probation.BYTES_MAX)]
    assert transport.pause_reading.called
    waiting.admit(PEER)
    assert inner.data_received.call_args == mock.call(b"rest")
    assert transport.resume_reading.called


async def test_only_connections_without_a_credential_expire(monkeypatch):
    monkeypatch.setattr(probation, "LIFETIME_S", 0.0)
    waiting = probation.Probation()
    admitted, certified = _connect(waiting)[2], _connect(waiting, host="192.0.2.8", certificate=b"der")[2]
    anonymous = _connect(waiting, host="192.0.2.9")[2]
    waiting.admit(PEER)
    await eventually(lambda: anonymous.abort.called, what="the connection to be closed")
    await asyncio.sleep(0)
    assert not admitted.abort.called
    assert not certified.abort.called


async def test_oldest_connection_is_closed_at_the_limit(monkeypatch):
    monkeypatch.setattr(probation, "CONNECTIONS_MAX", 2)
    waiting = probation.Probation()
    transports = [_connect(waiting, host=f"192.0.2.{host}")[2] for host in (1, 2, 3)]
    assert [each.abort.called for each in transports] == [True, False, False]
