"""A real coordinator ships its recovery copy to the nodes' real stores. Memory streams stand in for the sessions."""

from __future__ import annotations

import asyncio
import io
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from cloudless.agent.recovery.receiver import RecoveryReceiver
from cloudless.agent.recovery.store import RecoveryStore
from cloudless.api.v1 import recovery_copy_pb2 as pb
from cloudless.api.v1 import session_pb2
from cloudless.backups.control_plane import file_format, parts
from cloudless.backups.control_plane.recovery_key import FILE, RecoveryKey
from cloudless.backups.control_plane.sealing import unseal
from cloudless.coordinator.core.commands import RemoveNode, ReportNode
from cloudless.coordinator.fsm import snapshot
from cloudless.coordinator.recovery.copies import chain, holders, mirror, places, shipper
from cloudless.coordinator.sessions.channels import NodeChannel
from cloudless.coordinator.wal.record import is_internal
from cloudless.core.model import DeviceInfo, Feature, OwnerTerms
from cloudless.errors import CloudlessError, Unavailable
from cloudless.testing.coordinator import RunningCoordinator, running_coordinator, running_coordinators
from cloudless.testing.ctl import in_thread
from cloudless.testing.fakes.streams import pair
from cloudless.testing.waiting import eventually

pytestmark = pytest.mark.slow


class Nodes:
    def __init__(self, directory: Path) -> None:
        self.stores: dict[str, RecoveryStore] = {}
        self.room_bytes: dict[str, int] = {}
        self.away: set[str] = set()
        self._directory = directory
        self._tasks: set[asyncio.Future[Any]] = set()

    async def add(self, c: RunningCoordinator, *names: str, room_bytes: int = 2**30) -> None:
        device = DeviceInfo(features=(Feature(parts.FEATURE, True),), owner=OwnerTerms(accepting=True))
        for name in names:
            self.stores[name], self.room_bytes[name] = RecoveryStore(self._directory / name), room_bytes
            await c.node(name)
            await c.store.propose(ReportNode(name, device=device), actor="test")

    def live(self, name: str) -> Any:
        here = name in self.stores and name not in self.away
        return SimpleNamespace(boot_id=name, instance_id=name) if here else None

    async def open_channel(self, name: str, order: session_pb2.OpenChannel) -> NodeChannel:
        if name in self.away:
            raise Unavailable("not connected")
        near, far = pair()

        async def serve() -> None:
            end = session_pb2.ChannelEnd()
            try:
                receiver = RecoveryReceiver(self.stores[name], lambda: self.room_bytes[name])
                await receiver.receive(order.recovery_copy, far)
            except CloudlessError as error:
                end = session_pb2.ChannelEnd(error_code=error.code, error_message=error.message)
            await far.send(session_pb2.ChannelRequest(end=end))
            await far.close()

        channel = NodeChannel(name, near, order)
        self._tasks.add(asyncio.gather(serve(), channel.run(), return_exceptions=True))
        return channel

    def copies(self, name: str) -> list[parts.RecoveryCopy]:
        return parts.copies(self.stores[name].sizes())

    async def settled(self, c: RunningCoordinator, name: str, key: RecoveryKey) -> parts.RecoveryCopy:
        """Waits until the node has one copy, which is current, and checks that it replays to the live state."""

        def current() -> parts.RecoveryCopy | None:
            found = self.copies(name)
            alone = len(found) == 1 and len(found[0].parts) == len(self.stores[name].sizes())
            ready = alone and found[0].segments and found[0].base.key_id == key.id
            return found[0] if ready and found[0].index == c.store.snapshot.index else None

        copy = await eventually(current, what=f"a current copy on {name}")
        base, *segments = (
            b"".join(unseal([self.stores[name].path(p.name).read_bytes()], key, p.name)) for p in copy.parts
        )
        sections: dict[str, io.BytesIO] = {}
        index = file_format.read_backup(io.BytesIO(base), lambda at, _: sections.setdefault(at, io.BytesIO())).index
        state = snapshot.decode(sections[file_format.STATE].getvalue())[0]
        first = pb.RecoverySegment.FromString(segments[0])
        assert first.identity["tokens.key"] == (c.config.data_dir / "tokens.key").read_bytes()
        assert first.card.verify_keys == [key.sealing.verify_key]
        for entry in pb.RecoverySegment.FromString(b"".join(segments)).entries:
            if entry.index > index:
                index += 1
                assert entry.index == index
                if not is_internal(entry.data):
                    state = c.coordinator.machine.apply(state, entry.data, index=index, term=entry.term).state
        assert snapshot.state_hash(state) == snapshot.state_hash(c.state)
        return copy


@pytest.fixture
def nodes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Nodes:
    made = Nodes(tmp_path / "nodes")
    sessions = SimpleNamespace(live=made.live, open_channel=made.open_channel)
    for user in (holders, shipper):
        monkeypatch.setattr(user, "NodePlace", lambda _, name, real=user.NodePlace: real(sessions, name))
    for user in (holders, mirror):
        monkeypatch.setattr(user, "PATIENCE_MS", 100)
    monkeypatch.setattr(shipper, "Holders", lambda _, *rest, **more: holders.Holders(sessions, *rest, **more))
    monkeypatch.setattr(shipper, "_POLL_S", 0.02)
    return made


def first_key(c: RunningCoordinator) -> RecoveryKey:
    return RecoveryKey.parse((c.config.data_dir / FILE).read_text())


async def doctor_until(c: RunningCoordinator, text: str, *, present: bool = True) -> str:
    result = await eventually(
        lambda: in_thread(c.config.data_dir / "admin.yaml", "doctor"),
        lambda result: (text in result.out) == present,
        poll_s=0.05,
    )
    return result.out


async def test_the_copy_follows_writes_through_new_bases_and_a_new_key(tmp_path, nodes, monkeypatch):
    monkeypatch.setattr(chain, "SEGMENTS_MAX", 3)
    async with running_coordinator(tmp_path, backup__recovery__interval_ms=1) as c:
        key, context = first_key(c), c.config.data_dir / "admin.yaml"
        assert (c.config.data_dir / FILE).stat().st_mode & 0o777 == 0o600
        await nodes.add(c, "a")
        first = await nodes.settled(c, "a", key)
        for number in range(30):
            await c.put_workload(f"plain-name-{number}", replicas=0)
            await asyncio.sleep(0.01)
        # The old copy stays current while the new base is in transfer.
        await eventually(lambda: any(each.base != first.base for each in nodes.copies("a")), what="a new base")
        assert (await nodes.settled(c, "a", key)).base.number > first.base.number
        assert not any(b"plain-name" in path.read_bytes() for path in nodes.stores["a"].directory.iterdir())
        assert "own machine" in await doctor_until(c, "recovery key is still in"), "a copy without its key is none"

        refused = await in_thread(context, "backup", "key")
        assert (refused.code != 0, refused.out, "--replace" in refused.err) == (True, "", True)
        new = RecoveryKey.parse((await in_thread(context, "backup", "key", "--replace")).out)
        await nodes.settled(c, "a", new)
        assert not (c.config.data_dir / FILE).exists()
        shown = await doctor_until(c, "own machine", present=False)
        assert "recovery key" not in shown
        stored = b"".join(path.read_bytes() for path in c.config.data_dir.rglob("*") if path.is_file())
        assert new.text.encode() not in stored


async def test_a_full_or_absent_node_is_reported_and_replaced(tmp_path, nodes):
    async with running_coordinator(tmp_path, backup__recovery__interval_ms=1, backup__recovery__nodes=1) as c:
        key = first_key(c)
        await nodes.add(c, "full", room_bytes=100)
        await doctor_until(c, "node full: the copy needs")
        await nodes.add(c, "a", "b")
        await nodes.settled(c, "a", key)
        await doctor_until(c, "cannot be updated", present=False)
        nodes.away.add("a")
        await c.put_workload("meanwhile", replicas=0)
        await nodes.settled(c, "b", key)
        nodes.away.clear()
        await eventually(lambda: not nodes.stores["a"].sizes(), what="the former holder is empty")
        await eventually(lambda: all(s.card().holders == ["b"] for s in nodes.stores.values()), what="all know b")


async def test_a_removal_and_a_large_write_do_not_wait_for_the_interval(tmp_path, nodes, monkeypatch):
    monkeypatch.setattr(chain, "_SEGMENT_BYTES", 1000)
    async with running_coordinator(tmp_path, backup__recovery__interval_ms=3_600_000) as c:
        await nodes.add(c, "stolen", "a")
        await eventually(lambda: any(copy.segments for copy in nodes.copies("a")), what="a copy")
        labels = {f"label-{number}": "x" * 60 for number in range(20)}
        for write in (
            lambda: c.store.propose(RemoveNode("stolen"), actor="test"),
            lambda: c.put_workload("w", **labels),
        ):
            index = c.store.snapshot.index
            await write()
            await eventually(lambda index=index: nodes.copies("a")[0].index > index, what="the entry on the node")


@pytest.mark.soak
async def test_the_next_leader_replaces_the_copy(tmp_path, nodes):
    async with running_coordinators(tmp_path, 3, backup__recovery__interval_ms=1) as cluster:
        key, leader = first_key(cluster.members["c1"]), await cluster.leader()
        await nodes.add(leader, "a")
        before = await nodes.settled(leader, "a", key)
        await cluster.stop(leader.config.id)
        leader = await cluster.leader()
        await leader.put_workload("later", replicas=0)
        assert (await nodes.settled(leader, "a", key)).base.chain != before.base.chain


async def test_doctor_asks_an_existing_fabric_for_a_key(tmp_path, nodes, monkeypatch):
    monkeypatch.setattr(shipper.first_key, "create", lambda *_: asyncio.sleep(0))
    async with running_coordinator(tmp_path, backup__recovery__interval_ms=1) as c:
        await nodes.add(c, "a")
        await doctor_until(c, "no recovery key")
        key = RecoveryKey.parse((await in_thread(c.config.data_dir / "admin.yaml", "backup", "key")).out)
        await nodes.settled(c, "a", key)
        await doctor_until(c, "no recovery key", present=False)


@pytest.mark.soak
async def test_the_card_names_the_only_holder_on_the_leaders_machine(tmp_path, nodes, monkeypatch):
    monkeypatch.setattr(holders, "machine_id", lambda: "here")
    monkeypatch.setattr(holders, "machine_id_of", lambda boot_id: boot_id.partition("-")[0])
    async with running_coordinator(tmp_path, backup__recovery__interval_ms=1) as c:
        await nodes.add(c, "a", "here-1")
        await eventually(lambda: nodes.stores["a"].card().leader_node, lambda seen: seen == "here-1", what="its name")
        await nodes.add(c, "here-2")
        await eventually(
            lambda: nodes.stores["a"].card().holders, lambda holders: "here-2" in holders, what="a third holder"
        )
        assert not nodes.stores["a"].card().leader_node


async def test_a_base_never_arrives_before_the_segment_that_names_the_holders(tmp_path, nodes, monkeypatch):
    """A recovery refuses a base alone, and the base's arrival deletes the previous copy."""
    put, alone = places.NodePlace.put, []

    async def put_with_slow_segments(place, directory, files):
        await asyncio.sleep(0.2 if files[0].name.endswith(".log") else 0)
        await put(place, directory, files)
        alone.extend(copy for copy in nodes.copies("a")[:1] if not copy.segments)

    monkeypatch.setattr(places.NodePlace, "put", put_with_slow_segments)
    async with running_coordinator(tmp_path, backup__recovery__interval_ms=1) as c:
        await nodes.add(c, "a")
        await nodes.settled(c, "a", first_key(c))
    assert alone == []
