"""`cloudlessctl upgrade` against real coordinators, whose machines are directories with the real updater."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import pytest

from cloudless.coordinator import assembly
from cloudless.coordinator.releases.core import catalog
from cloudless.coordinator.releases.core.upgrade import report_of, upgrade_of
from cloudless.testing import devices
from cloudless.testing.coordinator import running_coordinator, running_coordinators
from cloudless.testing.ctl import in_thread
from cloudless.testing.releases import new_key
from cloudless.testing.waiting import eventually


class Installed:
    """The `Staging` of whichever coordinator process the device runs."""

    def __init__(self, device):
        self._device = device

    def __getattr__(self, name):
        return getattr(self._device.daemons["coordinator"], name)


@pytest.mark.slow
async def test_an_upgrade_is_planned_confirmed_stopped_and_repeated(tmp_path, monkeypatch):
    key = new_key(tmp_path)
    old, bad, good = (
        str(devices.release(tmp_path / version, key, version, behaviour=behaviour))
        for version, behaviour in (("1.0.0", "confirms"), ("1.1.0", "exits"), ("1.2.0", "confirms"))
    )
    devices.install(tmp_path / "machine", Path(old))
    device = devices.Device(tmp_path / "machine")
    monkeypatch.setattr(assembly, "Staging", lambda role: Installed(device))

    async def upgrade(*arguments):
        running = asyncio.create_task(in_thread(c.admin_context, "upgrade", *arguments))
        while not (await asyncio.wait([running], timeout=0.1))[0]:
            if device.daemons["coordinator"].status().installing:
                device.update("coordinator")
        return running.result()

    async with running_coordinator(tmp_path / "c") as c:
        await eventually(lambda: report_of(c.state, "c1"), what="the coordinator's report")
        assert "has had no upgrade" in (await upgrade("--status")).err
        assert "1. Take a backup." in (await upgrade(good, "--dry-run")).out
        unconfirmed = await upgrade(good)
        assert (unconfirmed.code, "add --yes" in unconfirmed.err) == (2, True)
        assert "node 'nobody' does not exist" in (await upgrade(good, "--yes", "--skip", "nobody")).err
        assert (catalog.listed(c.state), upgrade_of(c.state)) == ([], None)

        failed = await upgrade(bad, "--yes")
        assert (failed.code, "coordinator/c1 rolled back" in failed.err) == (1, True), failed.err
        assert "UpgradeStopped" in (await in_thread(c.admin_context, "get", "problems", "-o", "json")).out
        assert (device.versions(), catalog.current(c.state)) == ({"1.0.0"}, None)
        assert "Cancelled" in (await upgrade("--cancel")).out
        assert "UpgradeStopped" not in (await in_thread(c.admin_context, "get", "problems", "-o", "json")).out

        done = await upgrade(good, "--yes", "-o", "json")
        assert done.code == 0, done.err
        assert Path(json.loads(done.out)["upgrade"]["backup"].partition(":")[2]).is_file()
        assert (device.versions(), catalog.current(c.state).version) == ({"1.2.0"}, "1.2.0")
        assert "is older than 1.2.0" in (await upgrade(old, "--yes")).err


@pytest.mark.soak
async def test_three_coordinators_take_turns_and_the_leader_goes_last_as_a_follower(tmp_path, monkeypatch):
    key, machines, turns = new_key(tmp_path), {}, []
    old, new = (devices.release(tmp_path / version, key, version) for version in ("1.0.0", "1.1.0"))

    def staging(role):
        name = f"c{len(machines) + 1}"
        devices.install(tmp_path / name, old)
        machines[name] = devices.Device(tmp_path / name)
        return Installed(machines[name])

    monkeypatch.setattr(assembly, "Staging", staging)
    async with running_coordinators(tmp_path / "fabric", 3) as cluster:
        first = await cluster.leader()
        await eventually(lambda: all(report_of(first.state, name) for name in machines) or None, what="the reports")
        running = asyncio.create_task(in_thread(first.admin_context, "upgrade", str(new), "--yes"))
        while not (await asyncio.wait([running], timeout=0.3))[0]:
            if asked := [name for name, each in machines.items() if each.daemons["coordinator"].status().installing]:
                assert first.store.leader_id not in asked
                turns.append(asked)
                machines[asked[0]].update("coordinator")
        assert running.result().code == 0, running.result().err
        assert ([len(each) for each in turns], turns[-1]) == ([1, 1, 1], [first.config.id])
