"""Classifies etcd's errors for a write as a definite failure or an unknown outcome."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import grpc
import pytest

from cloudless.config import EtcdConfig
from cloudless.coordinator.etcd.client import EtcdClient
from cloudless.errors import CloudlessError, Compacted, DiskFull, InvalidArgument, ResourceExhausted, Unavailable

Status = grpc.StatusCode


@pytest.mark.parametrize(
    ("status", "details", "meaning"),
    [
        (Status.RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded", DiskFull),
        (Status.RESOURCE_EXHAUSTED, "etcdserver: too many requests", ResourceExhausted),
        (Status.RESOURCE_EXHAUSTED, "grpc: received message larger than max (9 vs. 8)", ResourceExhausted),
        (Status.RESOURCE_EXHAUSTED, "Received RST_STREAM with error code 11", Unavailable),
        (Status.INVALID_ARGUMENT, "etcdserver: request is too large", InvalidArgument),
        (Status.OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted", Compacted),
        (Status.UNAVAILABLE, "etcdserver: no leader", Unavailable),
        (Status.DEADLINE_EXCEEDED, "Deadline Exceeded", Unavailable),
        (Status.PERMISSION_DENIED, "etcdserver: permission denied", Unavailable),
        (Status.INVALID_ARGUMENT, "etcdserver: user name is empty", Unavailable),
        (Status.INVALID_ARGUMENT, "etcdserver: revision of auth store is old", Unavailable),
    ],
)
def test_only_errors_from_etcd_itself_are_definite_refusals(
    status: grpc.StatusCode, details: str, meaning: type[CloudlessError]
) -> None:
    client = EtcdClient(EtcdConfig(endpoints=("a:1", "b:1")))
    error: Any = SimpleNamespace(code=lambda: status, details=lambda: details)
    assert type(client._failed(error, "a:1")) is meaning
    assert client.endpoint == ("b:1" if meaning is Unavailable else "a:1")


@pytest.mark.parametrize(
    ("status", "details"),
    [
        (Status.PERMISSION_DENIED, "etcdserver: permission denied"),
        (Status.INVALID_ARGUMENT, "etcdserver: user name is empty"),
    ],
)
def test_missing_etcd_permissions_are_reported(status: grpc.StatusCode, details: str) -> None:
    """The client keeps retrying, because permissions can be granted while the coordinators run."""
    error: Any = SimpleNamespace(code=lambda: status, details=lambda: details)
    refused = EtcdClient(EtcdConfig(endpoints=("a:1",)))._failed(error, "a:1")
    assert refused.reason == "EtcdRefused"
    assert "store.etcd.cert_file" in refused.remedy
