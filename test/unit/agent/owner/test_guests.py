"""A Linux guest on a Mac or a Windows PC, with and without the reports of its host."""

import json
from dataclasses import replace

import pytest

from cloudless.agent.cli import owner as command
from cloudless.agent.device import Conditions, System, detect
from cloudless.agent.owner.watcher import OwnerWatch
from cloudless.agent.paths import JOINED_FILE
from cloudless.config import AgentConfig, OwnerConfig

MONDAY_NOON_MS = 1_799_064_000_000  # in UTC
REPORT = {
    "version": 1,
    "system": "macos",
    "power": "mains",
    "batteryPercent": 80,
    "idleSeconds": 0,
    "busyPercent": 3,
    "metered": None,
    "timeZone": "",
    "utcOffsetSeconds": 0,
}


class Guest:
    def __init__(self, directory, *, reports=True, files=None, **terms):
        self.file = directory / "host" / "report.json"
        self.file.parent.mkdir()
        (directory / JOINED_FILE).touch()
        for name, text in (files or {}).items():
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            (directory / name).write_text(text)
        self.config = AgentConfig(data_dir=directory, owner=OwnerConfig(**terms))
        if reports:
            self.config = replace(self.config, host_report_file=self.file)
        self.system = replace(System.here(), root=directory, kernel="6.1.0")
        self.elapsed_ms, self.jump_ms = 1, 0

    def now_ms(self):
        return MONDAY_NOON_MS + self.elapsed_ms + self.jump_ms

    def monotonic_ms(self):
        return self.elapsed_ms

    def write(self, **changes):
        self.file.with_suffix(".new").write_text(json.dumps(REPORT | changes))
        self.file.with_suffix(".new").replace(self.file)

    async def start(self):
        conditions = Conditions(self.system, self, host_report_file=self.config.host_report_file)
        self.watch = OwnerWatch(self.config, conditions, self)
        await self.watch.start()
        return self

    async def after(self, seconds):
        self.elapsed_ms += seconds * 1000
        await self.watch.poll()
        return self.watch.verdict.reason

    async def told(self, **changes):
        self.write(**changes)
        return await self.after(2)


async def test_an_unplugging_freezes_batch_work_with_the_next_report(tmp_path):
    guest = await Guest(tmp_path).start()
    assert await guest.told() == ""
    guest.write(power="battery")
    assert await guest.after(0) == "OnBattery"
    assert guest.watch.verdict.freezing
    assert detect(guest.config, system=guest.system).power_source == "battery"
    assert await guest.told(power="battery", batteryPercent=5) == "BatteryLow"
    assert await guest.told(metered=True) == "Metered"
    assert await guest.told(somethingNew=1) == ""


async def test_a_guest_takes_no_work_without_fresh_reports(tmp_path):
    guest = Guest(tmp_path, power="any")
    guest.write()  # it may be a week old
    await guest.start()
    assert await guest.after(1) == "HostSilent"
    assert await guest.told() == ""
    guest.jump_ms = 86_400_000
    assert await guest.after(9) == ""
    guest.jump_ms = -86_400_000
    assert await guest.after(1) == "HostSilent"
    assert (guest.watch.verdict.freezing, guest.watch.verdict.evicting) == (True, False)
    assert await guest.told() == ""
    guest.file.unlink()
    assert await guest.after(0) == "HostSilent"


@pytest.mark.parametrize(
    "fault", [{"version": 2}, {"power": "solar"}, {"idleSeconds": -1}, {"utcOffsetSeconds": 1e9}, {"x": "x" * 5000}]
)
async def test_an_invalid_report_is_none(tmp_path, fault):
    guest = await Guest(tmp_path).start()
    assert [await guest.told(), await guest.told(**fault)] == ["", "HostSilent"]


async def test_batch_work_gives_way_to_the_programs_of_the_host(tmp_path):
    guest = await Guest(tmp_path).start()
    assert [await guest.told(busyPercent=percent) for percent in (90, 5, 60, 60, 60)] == [*[""] * 4, "HostBusy"]
    assert guest.watch.verdict.freezing
    assert {await guest.told(busyPercent=percent) for percent in (*[20] * 20, *[5] * 8)} == {"HostBusy"}
    assert await guest.told(busyPercent=5) == ""


@pytest.mark.parametrize("terms", [{"when_busy": "continue"}, {"dedicated": True}], ids=str)
async def test_an_owner_can_let_the_guest_compete(tmp_path, terms):
    guest = await Guest(tmp_path, **terms).start()
    assert {await guest.told(busyPercent=99) for _ in range(5)} == {""}


async def test_hours_are_those_of_the_host(tmp_path):
    guest = await Guest(tmp_path, hours=("20:00-23:00",)).start()
    assert await guest.told() == "OutsideHours"
    assert await guest.told(timeZone="Asia/Tokyo") == ""
    assert await guest.told(timeZone="../Tokyo Standard Time", utcOffsetSeconds=9 * 3600) == ""


LIMA = {"mnt/lima-cidata/meta-data": "", "proc/mounts": "mount0 /Users/ann virtiofs ro,relatime 0 0\n"}
WSL_DRIVERS = "drivers /usr/lib/wsl/drivers 9p ro,aname=drivers 0 0\n"
WSL = {
    "proc/sys/fs/binfmt_misc/WSLInterop": "enabled\ninterpreter /init\n",
    "proc/mounts": WSL_DRIVERS + "C:\\134 /mnt/c 9p rw,aname=drvfs 0 0\n",
    "sys/class/power_supply/BAT1/type": "Battery",
    "sys/class/power_supply/BAT1/status": "Full",
}


@pytest.mark.parametrize(
    ("files", "reports", "expected"),
    [
        (LIMA, False, ["host's files in /Users/ann;", "cannot see its host's battery"]),
        (WSL, False, ["host's files in /mnt/c;", "can start Windows programs"]),
        ({"run/WSL/1_interop": "", "proc/mounts": WSL_DRIVERS}, True, []),
        ({"proc/mounts": LIMA["proc/mounts"]}, False, []),
    ],
)
async def test_a_guest_made_by_hand_says_what_it_lacks_and_works(tmp_path, capsys, files, reports, expected):
    guest = await Guest(tmp_path, reports=reports, files=files).start()
    assert await guest.told() == ""
    assert command.main(["status", "--data-dir", str(tmp_path)]) == 0
    shown = [line for line in capsys.readouterr().out.splitlines() if line.startswith("warning")]
    features = detect(guest.config, system=guest.system).features
    described = [feature.detail for feature in features if feature.name.startswith("guest.")]
    assert len(shown) == len(described) == len(expected)
    assert all(text in "".join(shown) and text in "".join(described) for text in expected)


async def test_a_guest_is_idle_when_its_host_is(tmp_path):
    guest = await Guest(tmp_path, idle_ms=600_000).start()
    reasons = [await guest.told(idleSeconds=seconds) for seconds in (None, 599, 600, 1)]
    assert reasons == ["IdleTimeUnknown", "InUse", "", "InUse"]
    assert (guest.watch.verdict.freezing, guest.watch.verdict.evicting) == (True, False)


async def test_a_guest_made_by_hand_does_not_take_its_own_idleness_for_that_of_its_host(tmp_path):
    guest = await Guest(tmp_path, reports=False, files=LIMA, idle_ms=1).start()
    assert await guest.after(60) == "IdleTimeUnknown"
