"""The golden log of stopped and started workloads."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command, PutWorkload, StartWorkloads, StopWorkloads
from cloudless.core.spec import Container, Dependency, Metadata, WorkloadSpec


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    alice, containers = "user/alice", (Container("main", image="app:1"),)
    yield alice, PutWorkload(Metadata("db", "shop"), WorkloadSpec(replicas=1, containers=containers))
    yield alice, StopWorkloads("shop", ("db", "web"), "user")  # rejected: there is no web
    web = WorkloadSpec(replicas=1, containers=containers, depends_on=(Dependency("db"),))
    yield alice, PutWorkload(Metadata("web", "shop"), web)
    yield alice, StopWorkloads("shop", ("db", "web"), "user", grace_ms=3_000)
    yield "system/apps", StopWorkloads("shop", ("db",), "update", grace_ms=1)
    yield alice, StartWorkloads("shop", ("db", "web"), "user", rerun=True)
    yield alice, StartWorkloads("shop", ("web",), "user", restart=True, grace_ms=2_000)
