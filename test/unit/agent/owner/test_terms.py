"""The owner's terms: hours, battery, pauses, their files, and their enforcement."""

from __future__ import annotations

import asyncio
import dataclasses
import itertools
import json
import os
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest

from cloudless.agent.cli import owner as owner_cli
from cloudless.agent.core import owner
from cloudless.agent.core.owner import DeviceConditions
from cloudless.agent.device import Conditions, System
from cloudless.agent.owner import terms_file
from cloudless.agent.owner.enforcer import OwnerRules
from cloudless.agent.owner.watcher import STATE_FILE, OwnerWatch, local_time
from cloudless.agent.runtime.process import consent
from cloudless.agent.state.status import StatusReports
from cloudless.config import AgentConfig, OwnerConfig
from cloudless.config.agent import OwnerTermsConfig
from cloudless.config.fields import leaves
from cloudless.core.model import Assignment, ReplicaStatus
from cloudless.core.spec import Container, ResourceAmounts, Resources, SecurityContext, WorkloadSpec
from cloudless.core.syntax import hours
from cloudless.errors import InvalidArgument
from cloudless.testing.waiting import eventually


def terms(**stated: object) -> owner.Terms:
    return terms_file.read_terms(OwnerConfig(**stated))  # type: ignore[arg-type]


def at(day: str, time: str) -> dict[str, int]:
    hour, minute = map(int, time.split(":"))
    return {"weekday": hours.DAYS.index(day), "minute": hour * 60 + minute}


@pytest.mark.parametrize(
    ("window", "day", "time", "expected"),
    [
        ("22:00-06:00", "Mon", "21:59", False),
        ("22:00-06:00", "Mon", "22:00", True),
        ("22:00-06:00", "Tue", "05:59", True),
        ("22:00-06:00", "Tue", "06:00", False),
        ("Mon-Fri 18:00-23:00", "Fri", "22:59", True),
        ("Mon-Fri 18:00-23:00", "Sat", "20:00", False),
        ("Sun 22:00-06:00", "Mon", "05:00", True),  # the days refer to the window's start
        ("Sun 22:00-06:00", "Sun", "05:00", False),
        ("Sat-Mon 08:00-09:00", "Sun", "08:30", True),
        ("Sat-Mon 08:00-09:00", "Tue", "08:30", False),
        ("00:00-24:00", "Wed", "23:59", True),
        ("sat 12:00-24:00", "Sat", "23:59", True),
    ],
)
def test_hours(window: str, day: str, time: str, expected: bool) -> None:
    assert hours.inside([hours.parse(window)], **at(day, time)) is expected


@pytest.mark.parametrize(
    "text",
    ["", "22:00", "22-06", "25:00-26:00", "10:60-11:00", "10:00-10:00", "Mo 10:00-11:00", "Xyz 10:00-11:00", "x" * 99],
)
def test_invalid_hours_are_refused(text: str) -> None:
    with pytest.raises(ValueError, match=r"is not|invalid time|unknown day|is empty"):
        hours.parse(text)


def test_the_next_change_is_the_first_moment_that_differs() -> None:
    windows = [hours.parse(text) for text in ("18:00-23:00", "Fri 22:00-02:00")]
    assert hours.next_change(windows, **at("Fri", "19:00")) == (5, 120)
    assert hours.next_change(windows, **at("Thu", "19:00")) == (3, 23 * 60)
    assert hours.next_change(windows, **at("Thu", "23:00")) == (4, 18 * 60)
    assert hours.next_change([hours.parse("00:00-24:00")], **at("Thu", "23:00")) is None
    assert hours.next_change([], **at("Thu", "23:00")) is None


@pytest.mark.parametrize(
    ("stated", "now", "reason", "evicting"),
    [
        ({}, {}, "", False),
        ({}, {"paused": True}, "Paused", True),
        ({"hours": ("22:00-06:00",)}, {}, "OutsideHours", True),
        ({"hours": ("22:00-06:00",)}, {"paused": True}, "Paused", True),
        ({}, {"metered": True}, "Metered", False),
        ({"allow_metered": True}, {"metered": True}, "", False),
        ({"battery_floor_percent": 30}, {"power_source": "battery", "battery_percent": 29}, "BatteryLow", True),
        ({"battery_floor_percent": 30}, {"power_source": "unknown", "battery_percent": 29}, "BatteryLow", True),
        ({"battery_floor_percent": 30}, {"power_source": "battery", "battery_percent": 30}, "", False),
        ({"battery_floor_percent": 30}, {"power_source": "mains", "battery_percent": 1}, "", False),
        ({}, {"power_source": "battery", "battery_percent": 1}, "", False),
    ],
)
def test_verdicts(stated: dict, now: dict, reason: str, evicting: bool) -> None:
    verdict = owner.decide(terms(**stated), DeviceConditions(**at("Mon", "12:00"), **now), battery_low=False)
    assert (verdict.accepting, verdict.reason, verdict.evicting) == (not reason, reason, evicting)
    assert bool(verdict.message) == bool(reason)
    said = owner.reported(terms(**stated), verdict)
    assert (said.accepting, said.not_accepting_reason, said.evicting) == (not reason, reason, evicting)


def test_a_low_battery_stays_low_until_the_resume_level_or_mains() -> None:
    stated = terms(battery_floor_percent=30, battery_resume_percent=50)
    low, seen = False, []
    for source, level in [
        ("battery", 31), ("battery", 29), ("battery", 35), ("battery", 49), ("battery", -1), ("battery", 50),
        ("battery", 40), ("battery", 20), ("mains", 20), ("battery", 35),
    ]:  # fmt: skip
        now = DeviceConditions(0, 0, power_source=source, battery_percent=level)
        low = owner.decide(stated, now, battery_low=low).battery_low
        seen.append(low)
    assert seen == [False, True, True, True, True, False, False, True, False, False]
    assert terms(battery_floor_percent=95).battery_resume_percent == 100


def test_low_battery_with_an_unknown_level_stays_low() -> None:
    now = DeviceConditions(0, 0, power_source="unknown", battery_percent=-1)
    verdict = owner.decide(terms(battery_floor_percent=30), now, battery_low=True)
    assert (verdict.reason, verdict.evicting) == ("BatteryLow", True)
    assert verdict.message.startswith("battery was low and its level is now unknown, floor 30 %")


def test_unreadable_terms_refuse_new_work_and_evict_nothing() -> None:
    verdict = owner.decide(None, DeviceConditions(0, 0), battery_low=False)
    assert (verdict.accepting, verdict.reason, verdict.evicting) == (False, "OwnerTermsUnreadable", False)


@pytest.mark.parametrize("zone", ["Europe/Berlin", "America/New_York", "Australia/Lord_Howe"])
def test_hours_follow_local_time_across_daylight_saving_changes(zone: str) -> None:
    there = ZoneInfo(zone)
    windows = [hours.parse("22:00-06:00"), hours.parse("Sun 01:30-02:30")]
    midnight = datetime(2026, 1, 1, tzinfo=UTC)
    days = [midnight + timedelta(days=n) for n in range(366)]
    changes = [
        d for d, e in itertools.pairwise(days) if d.astimezone(there).utcoffset() != e.astimezone(there).utcoffset()
    ]
    assert len(changes) == 2
    for change in changes:
        answers = []
        for minute in range(-24 * 60, 48 * 60):
            moment = change + timedelta(minutes=minute)
            shown = moment.astimezone(there)
            weekday, of_day = local_time(int(moment.timestamp() * 1000), there)
            expected = shown.hour >= 22 or shown.hour < 6
            assert hours.inside(windows, weekday=weekday, minute=of_day) is expected
            answers.append(expected)
        nights = [len(list(run)) for is_open, run in itertools.groupby(answers) if is_open][1:-1]
        # a daylight saving change makes one night longer or shorter
        assert {abs(night - 8 * 60) for night in nights} & {30, 60}, nights


def test_the_devices_current_time_zone_is_used(monkeypatch: pytest.MonkeyPatch) -> None:
    noon = int(datetime(2026, 7, 6, 12, tzinfo=UTC).timestamp() * 1000)
    for zone, expected in (("UTC", (0, 720)), ("Asia/Tokyo", (0, 21 * 60)), ("Pacific/Kiritimati", (1, 120))):
        monkeypatch.setenv("TZ", zone)
        assert local_time(noon) == expected == local_time(noon, ZoneInfo(zone))
    monkeypatch.delenv("TZ")
    local_time(noon)


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("share: 2", "share"),
        ("share: [", "owner.yaml"),
        ("sharee: 1", "unknown setting sharee"),
        ("hours: [late]", "hours"),
        ("namespaces: [Not_One]", "namespaces"),
        ("battery_floor_percent: 50\nbattery_resume_percent: 40", "below battery_floor_percent"),
        ("- 1", "must be a mapping"),
        ("file: /elsewhere", "unknown setting file"),
        ("#" * 70_000, "larger than"),
        ("\x00", "owner.yaml"),
    ],
)
def test_invalid_file_reports_the_cause(tmp_path: Path, text: str, said: str) -> None:
    path = tmp_path / "owner.yaml"
    path.write_text(text)
    with pytest.raises(InvalidArgument, match=said) as raised:
        terms_file.read_terms(OwnerConfig(), path)
    assert raised.value.reason == "BadOwnerTerms"


def test_the_file_wins_over_the_settings_key_by_key(tmp_path: Path) -> None:
    settings = OwnerConfig(share=0.5, hours=("08:00-09:00",), memory_bytes=2**30)
    path = tmp_path / "owner.yaml"
    path.write_text("hours: []\nmemory: 512Mi\nallow_metered: true\n")
    found = terms_file.read_terms(settings, path)
    assert (found.share, found.hours, found.memory_bytes, found.allow_metered) == (0.5, (), 2**29, True)
    assert terms_file.read_terms(settings, tmp_path / "none").share == 0.5


@pytest.mark.parametrize(
    ("text", "now_ms", "expected"),
    [
        ("", 0, True),
        ("1970-01-01T00:00:10+00:00", 9_999, True),
        ("1970-01-01T00:00:10Z", 10_000, False),
        ("soon", 0, True),
    ],
)
def test_pauses(tmp_path: Path, text: str, now_ms: int, expected: bool) -> None:
    path = tmp_path / "owner.pause"
    assert terms_file.read_pause(path) is None
    path.write_text(text)
    pause = terms_file.read_pause(path)
    assert pause is not None
    assert pause.holds(now_ms) is expected


def test_bad_settings_of_the_owner_are_refused_before_the_start() -> None:
    with pytest.raises(InvalidArgument, match="time zone") as raised:
        terms_file.check(OwnerConfig(time_zone="Europe/Atlantis"))
    assert raised.value.reason == "BadSetting"
    with pytest.raises(InvalidArgument, match="below"):
        terms_file.check(OwnerConfig(battery_floor_percent=50, battery_resume_percent=10))


# The watch ----------------------------------------------------------------------------------------------------


class Clock:
    def __init__(self) -> None:
        self.wall_ms = int(datetime(2026, 7, 6, 12, tzinfo=UTC).timestamp() * 1000)  # a Monday
        self.ms = 0

    def now_ms(self) -> int:
        return self.wall_ms

    def monotonic_ms(self) -> int:
        return self.ms

    def pass_ms(self, ms: int) -> None:
        self.wall_ms += ms
        self.ms += ms


class Device:
    """An agent's directory, a battery and a clock, across agent restarts."""

    def __init__(self, directory: Path, **stated: object) -> None:
        self.clock = Clock()
        self.data = directory / "data"
        self.data.mkdir()
        self.battery = directory / "supplies" / "BAT0"
        self.battery.mkdir(parents=True)
        self.set_battery(100)
        (self.battery / "type").write_text("Battery")
        settings = OwnerConfig(time_zone="UTC", **stated)  # type: ignore[arg-type]
        self.config = AgentConfig(data_dir=self.data, power_supply_dir=self.battery.parent, owner=settings)
        self.file = self.data / "owner.yaml"

    def set_battery(self, percent: int, status: str = "Discharging") -> None:
        (self.battery / "capacity").write_text(str(percent))
        (self.battery / "status").write_text(status)
        self.clock.pass_ms(10_000)

    async def agent(self) -> OwnerWatch:
        conditions = Conditions(System.here(self.config.power_supply_dir), self.clock)
        watch = OwnerWatch(self.config, conditions, self.clock)
        await watch.start()
        return watch

    def state(self) -> dict:
        return json.loads((self.data / STATE_FILE).read_text())


async def changed(watch: OwnerWatch, *, by_itself: bool = False) -> None:
    """Runs the watch until it reports a change. The check is triggered at once, or left to the watch's timer with
    `by_itself`."""
    told = asyncio.Event()
    if not by_itself:
        watch.reload()
    running = asyncio.ensure_future(watch.run(told.set))
    try:
        async with asyncio.timeout(60):
            await told.wait()
    finally:
        running.cancel()
        await asyncio.wait([running])


async def test_the_battery_of_the_device_decides(tmp_path: Path) -> None:
    device = Device(tmp_path, battery_floor_percent=30, battery_resume_percent=50)
    watch = await device.agent()
    seen = []
    for level, status in [
        (40, "Discharging"),
        (29, "Discharging"),
        (45, "Discharging"),
        (45, "Charging"),
        (20, "Discharging"),
    ]:
        device.set_battery(level, status)
        await watch.poll()
        seen.append(watch.reported.not_accepting_reason)
    assert seen == ["", "BatteryLow", "BatteryLow", "", "BatteryLow"]


async def test_unreadable_battery_level_gives_a_warning(tmp_path: Path) -> None:
    device = Device(tmp_path, battery_floor_percent=30)
    watch = await device.agent()
    assert device.state()["warning"] == ""
    (device.battery / "capacity").write_text("?")
    device.clock.pass_ms(10_000)
    await changed(watch)
    assert "cannot be read" in device.state()["warning"]
    assert watch.reported.accepting
    device.set_battery(80)
    await changed(watch)
    assert device.state()["warning"] == ""


async def test_changes_to_the_terms_and_pause_files_are_applied(tmp_path: Path) -> None:
    device = Device(tmp_path)
    watch = await device.agent()
    assert watch.reported.accepting
    assert device.state()["accepting"]
    device.file.write_text("share: 0.25\nhours: ['22:00-06:00']\n")
    await changed(watch)
    assert watch.limits.share == 0.25
    assert (watch.reported.share_percent, watch.reported.not_accepting_reason, watch.reported.evicting) == (
        25,
        "OutsideHours",
        True,
    )
    device.clock.pass_ms(10 * 3_600_000)
    await changed(watch)
    assert watch.reported.accepting
    terms_file.write_pause(terms_file.pause_file(device.config), until_ms=device.clock.now_ms() + 60_000)
    await changed(watch)
    assert device.state()["reason"] == "Paused"
    device.clock.pass_ms(60_000)
    await changed(watch)
    assert watch.reported.accepting
    device.file.unlink()
    await changed(watch)
    assert watch.reported == dataclasses.replace(watch.reported, share_percent=100, hours=())


async def test_bad_file_keeps_the_last_good_terms_across_a_restart(tmp_path: Path) -> None:
    device = Device(tmp_path)
    device.file.write_text("share: 0.25\n")
    watch = await device.agent()
    device.file.write_text("share: lots\n")
    await changed(watch, by_itself=True)
    assert watch.reported.accepting
    assert watch.limits.share == 0.25
    assert "share" in device.state()["problem"]
    again = await device.agent()
    assert again.limits.share == 0.25
    assert "share" in device.state()["problem"]
    device.file.write_text("share: 0.75\n")
    await changed(again)
    assert again.limits.share == 0.75
    assert device.state()["problem"] == ""


async def test_first_start_with_an_invalid_file_accepts_no_work(tmp_path: Path) -> None:
    device = Device(tmp_path)
    device.file.write_text("share: lots\n")
    watch = await device.agent()
    assert (watch.reported.accepting, watch.reported.not_accepting_reason, watch.reported.evicting) == (
        False,
        "OwnerTermsUnreadable",
        False,
    )
    device.file.write_text("share: 1\n")
    watch.reload()
    await changed(watch)
    assert watch.reported.accepting


# The rules ----------------------------------------------------------------------------------------------------


class Supervisor:
    def __init__(self) -> None:
        self.reports = StatusReports()
        self.calls: list[tuple[str, ...]] = []
        self.assigned: dict[str, Assignment] = {}

    def assign(
        self,
        replica_id: str,
        namespace: str = "home",
        *,
        priority: int = 50,
        cpu_millis: int = 100,
        context: SecurityContext | None = None,
    ) -> None:
        container = Container(name="main", resources=Resources(requests=ResourceAmounts(cpu_millis=cpu_millis)))
        spec = WorkloadSpec(priority=priority, containers=(container,), security_context=context)
        self.assigned[replica_id] = Assignment(replica_id, "web", namespace, 1, spec)
        self.reports.put(replica_id, ReplicaStatus())

    def evict(self, replica_id: str, reason: str, message: str) -> bool:
        self.calls.append(("evict", replica_id, reason))
        del self.assigned[replica_id]
        self.reports.put_gone(replica_id)
        return True

    def freeze(self, reason, message) -> None:
        self.frozen = reason

    def thaw(self) -> None:
        self.frozen = ""

    def hold(self, reason, message, *, only=None) -> None:
        self.calls.append(("hold", reason, *(["only"] if only else [])))

    def release(self) -> None:
        self.calls.append(("release",))

    def running(self) -> dict[str, Assignment]:
        return dict(self.assigned)


async def test_terms_are_enforced_on_the_node(tmp_path: Path) -> None:
    device, supervisor = Device(tmp_path), Supervisor()
    watch = await device.agent()
    rules = OwnerRules(watch, supervisor)
    rules.apply()
    rules.apply()
    assert supervisor.calls == [("hold", "OwnerTerms", "only")]  # for replicas that have host access
    terms_file.write_pause(terms_file.pause_file(device.config), until_ms=None)
    await changed(watch)
    rules.apply()
    assert supervisor.calls[1:] == [("hold", "Paused")]
    terms_file.pause_file(device.config).unlink()
    device.file.write_text("namespaces: [home]\n")
    supervisor.assign("a", "home")
    supervisor.assign("b", "work")
    await watch.poll()
    rules.apply()
    assert supervisor.calls[2:] == [("hold", "OwnerTerms", "only"), ("evict", "b", "OwnerTerms")]
    running = asyncio.ensure_future(rules.run())
    supervisor.assign("c", "work")
    await eventually(lambda: len(supervisor.calls), lambda count: count >= 5)
    running.cancel()
    assert supervisor.calls[4:] == [("evict", "c", "OwnerTerms")]


async def test_privileged_and_host_access_need_the_owners_consent(tmp_path: Path) -> None:
    device, supervisor = Device(tmp_path), Supervisor()
    watch = await device.agent()
    rules = OwnerRules(watch, supervisor)
    device.file.write_text("allow_privileged: true\n")
    await watch.poll()
    assert watch.limits.allow_privileged, "the device's features are derived from these limits"
    rules.apply()
    assert supervisor.calls == [("hold", "OwnerTerms", "only")], "host paths and devices are still refused"
    supervisor.assign("plain")
    supervisor.assign("privileged", context=SecurityContext(privileged=True))
    supervisor.assign("host", context=SecurityContext(host_network=True))
    supervisor.assign("own-users", context=SecurityContext(host_users=False))
    rules.apply()
    device.file.write_text("allow_privileged: false\n")
    await watch.poll()
    rules.apply()
    refused = [("evict", name, "OwnerTerms") for name in ("privileged", "host")]
    assert supervisor.calls[1:] == [("hold", "OwnerTerms", "only"), *refused]


async def test_replicas_over_the_share_are_evicted_by_priority(tmp_path: Path) -> None:
    device, supervisor = Device(tmp_path, share=0.5), Supervisor()
    watch = await device.agent()
    rules = OwnerRules(watch, supervisor)
    for name, priority in (("high", 90), ("low", 10), ("middle", 50)):
        supervisor.assign(name, priority=priority, cpu_millis=500)
    rules.fit(ResourceAmounts(cpu_millis=1500, memory_bytes=1))
    assert supervisor.calls == []
    rules.fit(ResourceAmounts(cpu_millis=1000, memory_bytes=1))
    assert supervisor.calls == [("evict", "low", "OwnerTerms")]
    rules.fit(ResourceAmounts(cpu_millis=999, memory_bytes=1))
    assert supervisor.calls[1:] == [("evict", "middle", "OwnerTerms")]
    device.file.write_text("share: 1\n")  # a limit of the device itself is not attributed to the owner
    await watch.poll()
    rules.fit(ResourceAmounts())
    assert len(supervisor.calls) == 2


def test_surplus_evicts_only_as_many_as_needed() -> None:
    claims = [
        owner.Claim("daemon", True, 0, 0, 100, 10),
        owner.Claim("old", False, 50, 1, 100, 10),
        owner.Claim("young", False, 50, 2, 100, 10),
        owner.Claim("high", False, 90, 3, 100, 10),
    ]
    assert owner.surplus(claims, cpu_millis=400, memory_bytes=40) == ()
    assert owner.surplus(claims, cpu_millis=400, memory_bytes=39) == ("young",)
    assert owner.surplus(claims, cpu_millis=150, memory_bytes=40) == ("young", "old", "high")
    assert owner.surplus(claims, cpu_millis=0, memory_bytes=0) == ("young", "old", "high", "daemon")
    warm = owner.Claim("batch", True, 100, 0, 10, 1, batch=True)
    assert owner.surplus([*claims, warm], cpu_millis=400, memory_bytes=40) == ("batch",)


# The program --------------------------------------------------------------------------------------------------


@pytest.fixture
def run(tmp_path: Path, capsys: pytest.CaptureFixture[str]):
    def call(*arguments: str) -> tuple[int, str, str]:
        try:
            code = owner_cli.main([*arguments, f"--data-dir={tmp_path / 'agent'}"])
        except SystemExit as end:
            code = int(end.code or 0)
        out = capsys.readouterr()
        return code, out.out, out.err

    return call


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_what_root_writes_for_a_users_agent_belongs_to_that_user(run, tmp_path):
    (directory := tmp_path / "agent").mkdir()
    os.chown(directory, 4321, 4322)
    assert run("set", "--namespaces", "mine")[::2] == run("pause", "--for", "1h")[::2] == (0, "")
    for status in map(os.stat, (directory / "owner.yaml", directory / "owner.pause")):
        assert (status.st_uid, status.st_gid, status.st_mode & 0o777) == (4321, 4322, 0o600)
    assert "ignores these terms" in run("set", "--namespaces", "mine", f"--owner-file={tmp_path / 'roots.yaml'}")[2]


@pytest.mark.parametrize("command", ["show", "status"])
def test_terms_that_only_the_agent_cannot_read_are_reported(run, tmp_path, command):
    state = {"pid": os.getpid(), "accepting": True, "sinceMs": 0, "problem": "owner.yaml: Permission denied"}
    (tmp_path / "agent").mkdir()
    (tmp_path / "agent" / STATE_FILE).write_text(json.dumps(state))
    assert "keeps its last valid terms: owner.yaml: Permission denied" in run(command)[1]


def test_set_warns_that_a_size_of_zero_is_the_default(run) -> None:
    code, _, err = run("set", "--disk", "0", "--object-disk", "1Gi")
    assert (code, err.count("warning"), "--allow-volumes false" in err) == (0, 1, True)


@pytest.mark.parametrize("separator", "-_")
def test_unset_takes_each_term_as_its_flag_or_its_key(run, tmp_path: Path, separator: str) -> None:
    assert run("set", "--object-disk", "1Gi")[0] == 0
    names = [leaf.path[0].replace("_", separator) for leaf in leaves(OwnerTermsConfig)]
    assert run("set", *(f"--unset={name}" for name in names))[0] == 0
    assert terms_file.read_terms(OwnerConfig(), tmp_path / "agent" / "owner.yaml").object_disk_bytes == 0
    assert run("set", "--object-disk", "1Gi", "--unset", f"object{separator}disk")[0] == 2


def test_set_changes_named_terms_and_unset_reverts_them(run, tmp_path: Path) -> None:
    assert run("set", "--share", "0.5", "--hours", "22:00-06:00, Sat 00:00-24:00", "--memory", "1Gi")[0] == 0
    assert run("set", "--allow-metered", "true", "--unset", "memory")[0] == 0
    found = terms_file.read_terms(OwnerConfig(), tmp_path / "agent" / "owner.yaml")
    assert (found.share, found.memory_bytes, found.allow_metered) == (0.5, 0, True)
    assert found.hours == ("22:00-06:00", "Sat 00:00-24:00")
    code, out, _ = run("show")
    assert code == 0
    assert "50%" in out
    assert "is not running" in out


@pytest.mark.parametrize(
    "arguments",
    [
        ("set",), ("set", "--share", "2"), ("set", "--hours", "late"), ("set", "--unset", "nothing"), ("sett",), (),
        ("set", "--share", "1", "--unset", "share"), ("pause", "--for", "long"), ("pause", "--for", "0s"),
        ("set", "--battery-floor-percent", "50", "--battery-resume-percent", "40"),
    ],
)  # fmt: skip
def test_wrong_usage_exits_with_status_2_and_changes_nothing(run, tmp_path: Path, arguments: tuple[str, ...]) -> None:
    code, _, err = run(*arguments)
    assert code == 2
    assert err
    folder = tmp_path / "agent"
    assert not folder.exists() or list(folder.iterdir()) == []


def test_invalid_file_is_reported_and_kept_and_pause_still_works(run, tmp_path: Path) -> None:
    path = tmp_path / "agent" / "owner.yaml"
    path.parent.mkdir()
    path.write_text("share: lots\n")
    code, out, _ = run("show")
    assert code == 1
    assert "INVALID" in out
    assert run("set", "--share", "1")[0] == 2
    assert path.read_text() == "share: lots\n"
    assert run("pause", "--for", "2h")[0] == 0
    code, out, _ = run("show", "-o", "json")
    shown = json.loads(out)
    assert code == 1
    assert shown["paused"]
    assert shown["pausedUntilMs"] > 0
    assert run("resume")[0] == 0
    assert not json.loads(run("show", "-o", "json")[1])["paused"]


def test_show_prints_the_state_of_the_running_agent(run, tmp_path: Path) -> None:
    folder = tmp_path / "agent"
    folder.mkdir()
    state = {"accepting": False, "reason": "BatteryLow", "message": "at 3 %", "evicting": True, "sinceMs": 0}
    (folder / STATE_FILE).write_text(json.dumps({**state, "pid": os.getpid()}))
    assert (
        "not accepting work (BatteryLow: at 3 %), batch work is frozen and other replicas are stopped" in run("show")[1]
    )
    assert "has applied the change" in run("resume")[1]


async def test_show_includes_settings_from_the_agents_flags(run, tmp_path: Path) -> None:
    """The `owner` command cannot see the flags of the running agent."""
    folder = tmp_path / "agent"
    folder.mkdir()
    config = AgentConfig(data_dir=folder, owner=OwnerConfig(share=0.25, hours=("22:00-06:00",), time_zone="UTC"))
    clock = Clock()
    await OwnerWatch(config, Conditions(System.here(tmp_path), clock), clock).start()
    shown = run("show")[1]
    assert "share         25% of CPU and memory" in shown
    assert "hours         22:00-06:00" in shown
    assert "25% of CPU and memory" in run("set", "--battery-floor-percent", "40")[1]


def test_help_teaches(run) -> None:
    code, out, _ = run("--help")
    assert code == 0
    assert "owner set --share 0.5 --hours" in out
    assert "Exit codes" in out
    code, out, _ = run("set", "--help")
    assert "--battery-floor-percent" in out


def test_agent_program_has_the_owner_subcommand(tmp_path: Path) -> None:
    import subprocess

    program = Path(sys.executable).parent / "cloudless-agent"
    done = subprocess.run([program, "owner", "show", f"--data-dir={tmp_path}"], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert "share" in done.stdout


async def test_withdrawn_consent_evicts_processes_that_have_no_sandbox(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(consent, "lacks_sandbox", lambda: True)
    monkeypatch.setattr(consent.users, "is_root", lambda: False)
    device, supervisor = Device(tmp_path, allow_unsandboxed=True), Supervisor()
    consent.note_new_node(device.data)
    for runtime in ("process", "wasm"):
        supervisor.assign(runtime)
        supervisor.reports.put(runtime, ReplicaStatus(runtime=runtime))
    watch = await device.agent()
    rules = OwnerRules(watch, supervisor)
    rules.apply()
    assert list(supervisor.assigned) == ["process", "wasm"]
    device.file.write_text("allow_unsandboxed: false")
    await watch.poll()
    rules.apply()
    assert list(supervisor.assigned) == ["wasm"]
