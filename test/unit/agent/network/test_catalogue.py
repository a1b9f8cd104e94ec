"""The service catalog that coordinators send to nodes, and the node's stored copy."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from cloudless.agent.network.catalogue import CatalogueCache
from cloudless.agent.state import stored_copy
from cloudless.api.v1 import session_pb2
from cloudless.coordinator.network.services.state import DeleteService, PutService
from cloudless.coordinator.sessions.catalog import catalog_log
from cloudless.coordinator.sessions.catalog import service_catalog as told
from cloudless.core.rules.service import with_defaults
from cloudless.core.service import Service, ServiceBackend, ServicePort, ServiceSpec
from cloudless.core.spec import Metadata
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric
from cloudless.testing.simloop import run
from cloudless.testing.waiting import eventually

NETWORK = "10.192.0.0/16"


class Rig:
    """A coordinator's catalogue that follows a fabric."""

    def __init__(self) -> None:
        self.fabric = Fabric()
        self.catalogue = told.Catalogue(NETWORK)
        self._before = self.fabric.state
        self._changed = asyncio.Event()

    def put(self, name: str, port: int = 80) -> None:
        spec = with_defaults(ServiceSpec(workload="web", ports=(ServicePort("", port),)))
        self._apply(PutService(Metadata(name, NAMESPACE), spec, network=NETWORK))

    def delete(self, name: str) -> None:
        self._apply(DeleteService(NAMESPACE, name))

    def _apply(self, command: PutService | DeleteService) -> None:
        applied = self.fabric.apply(command)
        self.catalogue.note(self._before, applied.state, applied.changes)
        self._before = applied.state

    async def settled(self) -> int:
        """The catalog's version once all changes are published."""
        await asyncio.wait_for(self._changed.wait(), 20)
        self._changed.clear()
        return self.catalogue.whole.version

    async def run(self) -> None:
        await self.catalogue.run(lambda: (self.fabric.state, len(self.fabric.log)), self._changed.set)


@pytest.fixture
async def rig(monkeypatch: pytest.MonkeyPatch):  # type: ignore[no-untyped-def]
    monkeypatch.setattr(catalog_log, "PART_BYTES", 200)
    monkeypatch.setattr(catalog_log, "GONE_KEPT", 2)
    made = Rig()
    running = asyncio.ensure_future(made.run())
    yield made
    running.cancel()


async def test_incremental_catalog_matches_a_full_catalog(rig: Rig, tmp_path: Path) -> None:
    follower = CatalogueCache(tmp_path / "follower", fabric="f")
    known = 0
    steps = [
        [rig.put] * 5,
        [rig.delete, rig.put],
        [rig.delete],
        [rig.delete, rig.delete, rig.delete],  # more deletions than the catalog remembers
        [rig.put],
    ]
    at = 0
    for number, step in enumerate(steps):
        for change in step:
            at += 1
            change(f"s{at}" if change == rig.put else f"s{at - 5}")
        version = await rig.settled()
        if number != 2:  # in this round the node is offline, so it later gets two changes at once
            follower.take(list(rig.catalogue.whole.since(known)))
            known = version
            parts = list(rig.catalogue.whole.since(0))
            newcomer = CatalogueCache(tmp_path / "newcomer", fabric="f")
            newcomer.take(parts)
            assert [part.more for part in parts] == [True] * (len(parts) - 1) + [False]
            assert follower.services == newcomer.services
            assert set(follower.services) == set(rig.fabric.state.table(Service))
    assert follower.network == NETWORK


async def test_unchanged_services_are_not_sent_again(rig: Rig) -> None:
    rig.put("a")
    version = await rig.settled()
    rig.catalogue.restart(rig.fabric.state)
    rig.put("b")
    assert await rig.settled() == version + 1
    (message,) = rig.catalogue.whole.since(version)
    assert [service.name for service in message.services] == ["b"]


def test_only_addresses_become_firewall_rules(tmp_path: Path) -> None:
    copy = CatalogueCache(tmp_path / "catalogue", fabric="f")
    message = session_pb2.Catalogue(revision=1, full=True, network=NETWORK)
    web = message.services.add(namespace="a", name="web", virtual_ip="10.192.0.1")
    for address in ("10.160.0.2", "10.160.0.3:1; flush ruleset"):
        web.endpoints.add(replica_id="r", address=address, ports=[80])
    message.services.add(namespace="a", name="bad", virtual_ip="10.192.0.2 }")
    copy.take([message])
    assert [endpoint.address for endpoint in copy.services["a", "web"].endpoints] == ["10.160.0.2"]
    assert copy.services["a", "bad"].virtual_ip == ""


async def test_stored_catalog_survives_an_agent_restart(tmp_path: Path) -> None:
    path = tmp_path / "catalogue"
    copy = CatalogueCache(path, fabric="f")
    copy.load()
    assert copy.network == ""
    message = session_pb2.Catalogue(revision=7, full=True, network=NETWORK)
    message.services.add(namespace="a", name="web", virtual_ip="10.192.0.1")
    copy.take([message])
    older = session_pb2.Catalogue(revision=6, network=NETWORK)
    older.removed.add(namespace="a", name="web")
    copy.take([older])  # a stale update from a session that is closing
    assert list(copy.services) == [("a", "web")]
    keeping = asyncio.ensure_future(copy.keep())
    await eventually(path.exists, poll_s=0.01)
    keeping.cancel()
    again = CatalogueCache(path, fabric="f")
    again.load()
    assert (again.services, again.network) == (copy.services, NETWORK)
    stranger = CatalogueCache(path, fabric="other")
    stranger.load()
    path.write_bytes(path.read_bytes()[:-1])
    cut = CatalogueCache(path, fabric="f")
    cut.load()
    assert stranger.services == cut.services == {}


def test_a_copy_that_a_full_disk_refused_is_saved_later(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path, full = tmp_path / "catalogue", [True]
    write = stored_copy.write_private

    def write_if_there_is_room(path: Path, data: bytes) -> None:
        if full[0]:
            raise OSError(28, "No space left on device")
        write(path, data)

    monkeypatch.setattr(stored_copy, "write_private", write_if_there_is_room)

    async def story(loop: asyncio.AbstractEventLoop) -> None:
        copy = CatalogueCache(path, fabric="f")
        copy.take([session_pb2.Catalogue(revision=7, full=True, network=NETWORK)])
        keeping = asyncio.ensure_future(copy.keep())
        await asyncio.sleep(300)
        full[0] = False
        await asyncio.sleep(100)
        assert path.exists()
        full[0] = True
        copy.take([session_pb2.Catalogue(revision=8, full=True, network=NETWORK)])
        await asyncio.sleep(1)
        keeping.cancel()
        with pytest.raises(asyncio.CancelledError):  # not a disk error
            await keeping

    run(story)


def test_rebuild_of_a_large_service_is_rate_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(told, "REST_S_PER_ENDPOINT", 1.0)

    async def story(loop: asyncio.AbstractEventLoop) -> None:
        rig, times = Rig(), []
        running = asyncio.ensure_future(rig.run())
        for count in (3, 0, 1):
            addresses = tuple(f"192.0.2.{number + 1}" for number in range(count))
            backend = ServiceBackend(workload="" if count else "web", addresses=addresses)
            spec = ServiceSpec(backends=(backend,), ports=(ServicePort("", 80),))
            rig._apply(PutService(Metadata("web", NAMESPACE), with_defaults(spec), network=NETWORK))
            await rig.settled()
            times.append(loop.time())
        running.cancel()
        assert [times[1] - times[0], times[2] - times[1]] == pytest.approx([3, told.GATHER_S], abs=0.01)

    run(story)
