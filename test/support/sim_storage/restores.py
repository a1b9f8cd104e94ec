"""The fault "an older backup is restored". It ends a run, because the other checks assume one log.

No file is discarded until collection is resumed, whatever clients write and delete. So a newer backup that is restored
next still has every object.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress

from cloudless.coordinator.storage.repair.state import RequestMaintenance
from cloudless.errors import FailedPrecondition
from cloudless.testing.sim_raft import backups
from cloudless.testing.sim_storage.clients import Clients
from cloudless.testing.sim_storage.fabric import Fabric


async def back_up(fabric: Fabric, *, after_s: float = 0.0) -> backups.Backup:
    await asyncio.sleep(after_s)
    return await fabric.world.ask(backups.take)


async def restore_older_then_newer(
    fabric: Fabric, clients: Clients, older: backups.Backup, readable: list[str]
) -> None:
    """For a fabric at rest, in which `readable` are the keys that clients have just read."""
    world, values = fabric.world, {key: clients.last_value(key) for key in readable}
    newer = await back_up(fabric)
    await _restore(fabric, older)
    discarded, until_s = world.counts["files discarded"], world.loop.time() + 10
    await asyncio.gather(*(clients.run(until_s) for _ in range(world.profile.clients)))
    with suppress(FailedPrecondition):
        await world.write(RequestMaintenance(sweep=True))
    await asyncio.sleep(10)
    assert world.counts["files discarded"] == discarded, "a file was discarded after a restore, before the resumption"
    await _restore(fabric, newer)
    for key, value in values.items():
        error = await clients.attempt(fabric.members[0], clients.read, key)
        assert not error, f"{key} did not survive the restore of an older backup: {error}"
        assert clients.last_value(key) == value, f"{key} differs from the restored backup"
    world.counts["backups restored"] += 2


async def _restore(fabric: Fabric, backup: backups.Backup) -> None:
    """The nodes restart too, as they must if they have seen a higher index."""
    for host in (*fabric.coordinators, *fabric.members):
        host.end(power_cut=True)
    await asyncio.sleep(1)
    del fabric.coordinators[1:]
    fabric.coordinators[0].restore(backup)
    known = [node for node in fabric.members if node.name in backup.state.nodes]
    for node in known:
        node.start()
    while not all(node.serving for node in known):  # noqa: ASYNC110
        await asyncio.sleep(0.5)
    await asyncio.sleep(5)
