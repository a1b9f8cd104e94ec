"""Fabrics that the tests of several files share; those files have one xdist_group each."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator
from contextlib import AbstractContextManager, ExitStack
from typing import Any

import httpx
import pytest

from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.testing.airflow.fabric import dag_fabric
from cloudless.testing.batch_pool import Pool, running_pool
from cloudless.testing.fabric import containers_fabric, running_fabric

# Not session fixtures: an idle fabric would use CPU for all the tests that follow its group.
_running: dict[str, Any] = {}
_stack = ExitStack()


def _shared(name: str, start: Callable[[], AbstractContextManager[Any]]) -> Any:
    if name not in _running:
        _running[name] = _stack.enter_context(start())
        _stack.callback(_running.pop, name)
    return _running[name]


def _group(item: pytest.Item) -> object:
    marker = item.get_closest_marker("xdist_group")
    return marker and marker.args


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> Generator[None]:
    """Stops the shared fabrics after the last test of a group."""
    try:
        return (yield)
    finally:
        if nextitem is None or (nextitem.path != item.path and _group(nextitem) != _group(item)):
            _stack.close()


@pytest.fixture(scope="session", autouse=True)
def _stop_when_interrupted() -> Iterator[None]:
    with _stack:
        yield


@pytest.fixture(scope="module")
def inside_fabric(tmp_path_factory: pytest.TempPathFactory) -> LocalFabric:
    """Three coordinators, and the nodes n1 and n2 that run processes. Group `inside`; each file applies its own
    workloads and removes them, and leaves everything running."""
    agents = [AgentPlan(f"n{number}", number, runtimes=("process",)) for number in (1, 2)]
    return _shared(
        "inside",
        lambda: running_fabric(
            tmp_path_factory.mktemp("inside"),
            tag="tinsd",
            agents=agents,
            with_containerd=False,
            coordinators=3,
        ),
    )


@pytest.fixture(scope="module")
def container_fabric(tmp_path_factory: pytest.TempPathFactory) -> LocalFabric:
    """A coordinator and three nodes with containers: see `containers_fabric`. Group `containerd-fabric`; each file
    removes its own workloads, and leaves everything running."""
    return _shared("containers", lambda: containers_fabric(tmp_path_factory.mktemp("fabric")))


@pytest.fixture(scope="module")
def airflow_fabric(tmp_path_factory: pytest.TempPathFactory) -> tuple[LocalFabric, httpx.Client]:
    """One node with Airflow's image: see `dag_fabric`. Group `dags`; each file has its own DAG ids."""
    return _shared("dags", lambda: dag_fabric(tmp_path_factory.mktemp("dags"), tag="tdags"))


@pytest.fixture(scope="module")
def pool(tmp_path_factory: pytest.TempPathFactory) -> Pool:
    """Three coordinators, and a root, a rootless and a proot node: see `running_pool`. Group `map`; each test removes
    its batches."""
    return _shared("map", lambda: running_pool(tmp_path_factory.mktemp("map")))
