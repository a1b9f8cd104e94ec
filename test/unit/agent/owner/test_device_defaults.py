"""A newly joined phone or laptop spares its battery, its memory and its owner's lap. Other nodes keep their terms."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from cloudless.agent.cli import owner as owner_cli
from cloudless.agent.cli import owner as owner_command
from cloudless.agent.device import Conditions, System, capacity
from cloudless.agent.identity import enrollment
from cloudless.agent.owner.watcher import OwnerWatch
from cloudless.agent.paths import JOINED_FILE
from cloudless.config import AgentConfig, OwnerConfig
from cloudless.errors import NotFound

MEMORY = capacity.memory_limit(System.here())[0]


class Device:
    def __init__(self, directory, device_class="laptop", *, new=True, **terms):
        self.battery = directory / "supplies" / "BAT0"
        self.battery.mkdir(parents=True)
        self.config = AgentConfig(
            data_dir=directory,
            device_class=device_class,
            power_supply_dir=self.battery.parent,
            owner=OwnerConfig(**terms),
        )
        self.time_ms = 10**12
        self.set(type="Battery", capacity=80, status="Discharging", temp=300)
        if new:
            (directory / JOINED_FILE).touch()

    def now_ms(self):
        return self.time_ms

    monotonic_ms = now_ms

    def set(self, **files):
        for name, value in files.items():
            (self.battery / name).write_text(str(value))
        self.time_ms += 10_000

    async def start(self):
        system = replace(
            System.here(), root=self.config.data_dir, supplies="/supplies"
        )  # without this machine's sensors
        self.watch = OwnerWatch(self.config, Conditions(system, self), self)
        await self.watch.start()
        return self

    async def verdict(self, **files):
        self.set(**files)
        await self.watch.poll()
        return self.watch.verdict.reason, self.watch.verdict.freezing, self.watch.verdict.evicting


@pytest.mark.parametrize(("device_class", "part"), [("laptop", 2), ("phone", 4)])
async def test_a_new_device_works_only_on_mains_and_keeps_memory(tmp_path, device_class, part):
    device = await Device(tmp_path, device_class).start()
    assert 0 <= MEMORY // part - device.watch.limits.memory_bytes < 2**20
    assert await device.verdict() == ("OnBattery", True, False)
    assert await device.verdict(capacity=3) == ("BatteryLow", True, True)
    assert await device.verdict(status="Charging") == ("", False, False)


@pytest.mark.parametrize("other", [{"new": False}, {"dedicated": True}, {"device_class": "desktop"}], ids=str)
async def test_other_nodes_keep_their_terms(tmp_path, other):
    device = await Device(tmp_path, **other).start()
    assert await device.verdict(capacity=2, temp=500) == ("", False, False)
    assert device.watch.limits.memory_bytes == 0


async def test_a_hot_device_backs_off_until_it_has_cooled_for_a_minute(tmp_path):
    device = await Device(tmp_path, power="any").start()
    temperatures = [419, 420, *[300] * 6, 420, *[400] * 8, 380]
    seen = [(await device.verdict(temp=tenths))[0] for tenths in temperatures]
    assert seen == ["", *["Hot"] * 6, "", *["Hot"] * 9, ""]


async def test_the_owner_sees_why_no_work_is_taken_and_can_change_it(tmp_path, capsys):
    device = await Device(tmp_path).start()

    def owner(*words):
        capsys.readouterr()
        assert owner_cli.main([*words, f"--data-dir={tmp_path}"]) == 0
        return capsys.readouterr().out

    assert "`cloudless-agent owner set --power any` changes that), batch work is frozen" in owner("status")
    assert json.loads(owner("show", "-o", "json"))["terms"]["power"] == "mains"
    owner("set", "--power", "any", "--memory", "1Gi")
    assert await device.verdict() == ("", False, False)
    assert device.watch.limits.memory_bytes == 2**30


async def test_a_removed_node_says_so_and_freezes_its_batch_work_until_it_is_admitted(tmp_path):
    device = await Device(tmp_path, "desktop").start()
    device.watch.learn_membership(is_member=False)
    assert await device.verdict() == ("NodeRemoved", True, False)
    device.watch.learn_membership(is_member=True)
    assert await device.verdict() == ("", False, False)


@pytest.mark.parametrize("enrolled", [False, True])
async def test_only_the_first_enrollment_marks_a_node_as_new(tmp_path, monkeypatch, enrolled):
    async def enroll(*_, **__):
        return None, ()

    def load(directory):
        if not enrolled:
            raise NotFound("no credentials")
        return type("Known", (), {"expires_at_ms": 0})  # expired, so it enrolls again

    monkeypatch.setattr(enrollment, "_enroll", enroll)
    monkeypatch.setattr(enrollment, "has_token", lambda config: True)
    monkeypatch.setattr(enrollment.stored, "load", load)
    device = Device(tmp_path, new=False)
    await enrollment.obtain(device.config, device, jitter=float)
    assert (tmp_path / JOINED_FILE).exists() is not enrolled


@pytest.mark.parametrize(("joined_with", "floor", "is_warned"), [(b"0.4", 20, False), (b"", 0, True)])
def test_the_battery_floor_outlasts_a_change_of_power_or_the_owner_is_warned(
    tmp_path, capsys, monkeypatch, joined_with, floor, is_warned
):
    (tmp_path / JOINED_FILE).write_bytes(joined_with)
    monkeypatch.setenv("CLOUDLESS_DEVICE_CLASS", "laptop")
    assert owner_command.main(["--data-dir", str(tmp_path), "set", "--power", "any"]) == 0
    printed = capsys.readouterr()
    assert ("stop below 20 %" in printed.out, "--battery-floor-percent 20" in printed.err) == (bool(floor), is_warned)


async def test_a_laptop_whose_supplies_disappear_does_not_count_as_plugged_in(tmp_path):
    device = await Device(tmp_path).start()
    device.battery.rename(tmp_path / "hidden")
    assert await device.verdict() == ("PowerUnknown", True, False)


async def test_a_low_battery_whose_level_is_lost_stays_low_across_a_restart(tmp_path):
    device = Device(tmp_path, power="any", battery_floor_percent=20)
    device.set(capacity=5)
    await device.start()
    device.set(capacity="")
    await device.start()
    assert await device.verdict() == ("BatteryLow", True, True)
