"""An agent that is killed starts again with the service catalog and the network map that it last acted on."""

import asyncio
import contextlib
import random
import shutil
from pathlib import Path

import pytest

from cloudless.agent.network.catalogue import CatalogueCache
from cloudless.agent.network.subnets import Subnets
from cloudless.agent.overlay.membership import Membership
from cloudless.agent.state import stored_copy
from cloudless.agent.state.journal import unframe
from cloudless.api.v1.session_pb2 import Catalogue, NetworkMap
from cloudless.testing.simloop import run

GOLDEN = Path(__file__).parents[3] / "golden/catalog-changes-1"


def endpoints(revision, *hosts, name="web", full=False, more=False):
    message = Catalogue(revision=revision, full=full, more=more, network="10.192.0.0/16")
    service = message.services.add(namespace="a", name=name, virtual_ip="10.192.0.1")
    for host in hosts:
        service.endpoints.add(replica_id=f"r{host}", address=f"10.160.0.{host}", ports=[80])
    return message


def started(directory, fabric="f"):
    """The catalog of an agent that starts now, as after SIGKILL."""
    cache = CatalogueCache(directory / "catalogue", fabric=fabric)
    cache.load()
    return cache


def replicas(cache):
    return {name: [each.replica_id for each in service.endpoints] for (_, name), service in cache.services.items()}


@contextlib.asynccontextmanager
async def running(work):
    task = asyncio.ensure_future(work)
    try:
        yield
    finally:
        task.cancel()
        await asyncio.wait([task])


def test_endpoints_that_arrived_just_before_a_crash_are_kept(tmp_path):
    async def story(_):
        cache = started(tmp_path)
        async with running(cache.keep()):
            cache.take([endpoints(1, full=True)])
            await asyncio.sleep(0.05)
            cache.take([endpoints(2, 2, 3)])
            assert replicas(started(tmp_path)) == {"web": ["r2", "r3"]}

    run(story)


def test_a_peer_that_joined_just_before_a_crash_is_kept(tmp_path):
    def member():
        made = Membership("n1", tmp_path / "overlay", fabric="f", subnets=Subnets(mtu=1280), addresses=list)
        made.load()
        return made

    async def story(_):
        first = member()
        async with running(first.run()):
            for number in (2, 3):
                message = NetworkMap(full=number == 2, digest=bytes([number]))
                message.peers.add(node_id=f"n{number}", subnets=[f"10.160.{number}.0/24"])
                first.learn(message)
                assert (member().peers, member().endpoints().known) == (first.peers, bytes([number]))
                await asyncio.sleep(0.05)
            assert set(member().peers) == {"n2", "n3"}

    run(story)


@pytest.mark.parametrize("seed", range(5))
def test_a_crash_at_any_moment_of_a_slow_save_loses_nothing(tmp_path, monkeypatch, seed):
    dice = random.Random(seed)

    async def slowly(work, *arguments):
        await asyncio.sleep(dice.random())
        work(*arguments)
        await asyncio.sleep(dice.random())

    monkeypatch.setattr(asyncio, "to_thread", slowly)

    async def story(_):
        cache = started(tmp_path)
        async with running(cache.keep()):
            for number in range(80):
                # Few values, so that a catalog also returns to the bytes of an earlier snapshot.
                name, full = dice.choice(("web", "db")), not number or dice.random() < 0.3
                cache.take([endpoints(7, dice.choice((2, 3)), name=name, full=full)])
                for _ in range(2):
                    assert started(tmp_path).services == cache.services
                    await asyncio.sleep(dice.random() ** 3 * 2)
        assert started(tmp_path).services == cache.services
        assert [each.name for each in tmp_path.iterdir()] == ["catalogue"]

    run(story)


def test_a_burst_of_changes_is_synced_to_the_disk_twice(tmp_path, monkeypatch):
    synced, write = [], stored_copy.write_private
    monkeypatch.setattr(stored_copy, "write_private", lambda *given: synced.append(write(*given)))

    async def story(_):
        cache = started(tmp_path)
        async with running(cache.keep()):
            for revision in range(1, 200):
                cache.take([endpoints(revision, revision, full=revision == 1)])
                await asyncio.sleep(0.02)
            await asyncio.sleep(60)
            assert len(synced) == 2
            # A released agent reads this file alone.
            assert Catalogue.FromString(unframe((tmp_path / "catalogue").read_bytes(), fabric="f")).revision == 199

    run(story)


def test_a_log_that_a_power_cut_has_shortened_gives_whole_changes_and_can_be_continued(tmp_path):
    cache = started(tmp_path)
    cache.take([endpoints(1, 2, full=True)])
    cache.take([endpoints(2, 3, more=True), endpoints(2, 4, name="db")])
    (log,) = tmp_path.iterdir()
    whole, found = log.read_bytes(), []
    for size in range(len(whole) + 1):
        log.write_bytes(whole[:size] + bytes(size % 2 * 500))
        again = started(tmp_path)
        if replicas(again) not in found:
            found.append(replicas(again))
        again.take([endpoints(3, 5, name="new")])
        assert started(tmp_path).services == again.services
    assert found == [{}, {"web": ["r2"]}, {"web": ["r3"], "db": ["r4"]}]


def test_no_change_is_replayed_after_one_that_a_full_disk_refused(tmp_path, monkeypatch):
    def refuse(*_):
        raise OSError(28, "No space left on device")

    async def story(_):
        cache = started(tmp_path)
        cache.take([endpoints(1, 2, full=True)])
        with monkeypatch.context() as full:
            full.setattr(stored_copy.os, "open", refuse)
            cache.take([endpoints(2, 3)])
        cache.take([endpoints(3, 4, name="db")])
        assert (started(tmp_path).revision, replicas(started(tmp_path))) == (1, {"web": ["r2"]})
        async with running(cache.keep()):
            await asyncio.sleep(1)
            cache.take([endpoints(4, 5, name="db")])
            assert replicas(started(tmp_path)) == {"web": ["r3"], "db": ["r5"]}

    run(story)


def test_changes_apply_only_to_their_own_snapshot_and_fabric(tmp_path):
    """After a rollback, the older release replaces the snapshot and leaves the log."""

    async def story(_):
        cache = started(tmp_path / "old")
        async with running(cache.keep()):
            cache.take([endpoints(9, 9, full=True)])
            await asyncio.sleep(1)

    run(story)
    directory = shutil.copytree(GOLDEN, tmp_path / "new")
    assert started(directory, fabric="other").services == {}
    shutil.copy(tmp_path / "old/catalogue", directory)
    assert replicas(started(directory)) == {"web": ["r9"]}


def test_the_first_format_is_read_and_loading_writes_nothing(tmp_path):
    """A stand-in loads the files while the next agent may be writing them."""
    directory = shutil.copytree(GOLDEN, tmp_path / "copy")

    async def story(_):
        cache = started(directory)
        async with running(cache.keep()):
            await asyncio.sleep(60)
        assert (cache.revision, replicas(cache)) == (3, {"web": ["r2", "r3"], "db": ["r4"]})

    run(story)
    assert {each.name: each.read_bytes() for each in directory.iterdir()} == {
        each.name: each.read_bytes() for each in GOLDEN.iterdir()
    }
