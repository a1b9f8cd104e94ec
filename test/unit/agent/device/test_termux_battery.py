"""The battery of a phone, from a stand-in for Termux:API's `termux-battery-status`.

The keys and values are those that BatteryStatusAPI.java of termux/termux-api writes.
"""

import asyncio
import json
from dataclasses import replace
from pathlib import Path

import pytest

from cloudless.agent.core.owner import DeviceConditions, Terms, decide
from cloudless.agent.device import conditions, power
from cloudless.agent.device.power import Power
from cloudless.agent.device.system import System
from cloudless.agent.runtime.process.processes import Process
from cloudless.agent.runtime.process.records import start_time
from cloudless.aio.clock import SystemClock
from cloudless.testing.waiting import eventually, until


@pytest.fixture
def phone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> System:
    """As seen under proot-distro, which replaces the kernel's release. Termux is not in PATH."""
    monkeypatch.setenv("PATH", "/usr/bin:/bin")
    return replace(System.here(), root=tmp_path, kernel="6.17.0-PRoot-Distro")


def install(phone: System, script: str) -> str:
    program = phone.path("/data/data/com.termux/files/usr/bin/termux-battery-status")
    program.parent.mkdir(parents=True)
    program.write_text(f"#!/bin/sh\n{script}\n")
    program.chmod(0o755)
    return str(program)


def test_the_command_is_found_outside_of_path(phone: System) -> None:
    assert power.termux_program(phone) == ""
    program = install(phone, "")
    assert power.termux_program(phone) == program


def test_a_battery_whose_level_sysfs_hides_is_asked_for(phone: System) -> None:
    program = install(phone, "")
    battery = phone.path("/sys/class/power_supply/battery")
    battery.mkdir(parents=True)
    (battery / "type").write_text("Battery\n")
    assert power.termux_program(phone) == program
    (battery / "capacity").write_text("50\n")
    assert power.termux_program(phone) == ""


@pytest.mark.parametrize(
    ("status", "expected"),
    [
        ({"plugged": "UNPLUGGED", "percentage": 64, "level": 64, "scale": 100}, Power("battery", 64)),
        ({"plugged": "PLUGGED_DOCK", "percentage": 100}, Power("mains", 100)),
        ({"plugged": "PLUGGED_8", "percentage": 7}, Power("mains", 7)),  # a dock, to older versions of the app
        ({"plugged": "UNPLUGGED", "level": 51, "scale": 255}, Power("battery", 20)),  # no capacity property
        ({"plugged": "PLUGGED_-1", "percentage": 30}, Power("unknown", 30)),  # Android did not report it
        ({"plugged": "PLUGGED_AC", "level": -1, "scale": -1}, Power("mains", -1)),
        ({"plugged": "PLUGGED_AC", "present": False, "percentage": 0}, Power("mains", -1)),  # a TV box
        ({"plugged": "PLUGGED_-1", "present": False, "level": -1, "scale": -1}, None),
        ([], None),
    ],
)
def test_termux_battery_status_is_parsed(phone: System, status: object, expected: Power | None) -> None:
    assert power.ask_termux(install(phone, f"echo '{json.dumps(status, indent=2)}'")) == expected


def test_a_command_that_hangs_leaves_no_process(phone: System, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Without the app, the script's child waits forever, below a `timeout` that has a process group of its own."""
    monkeypatch.setattr(power, "TERMUX_TIMEOUT_S", 1.0, raising=False)
    pid_file = tmp_path / "pid"
    program = install(phone, f"timeout 0 sh -c 'echo $$ >{pid_file}; exec sleep 600'\nexit")
    assert power.ask_termux(program) is None
    pid = int(pid_file.read_text())
    child = Process(pid, start_time(pid) or 0)
    until(lambda: not child.alive())


async def test_a_command_that_comes_and_goes_is_noticed(phone: System, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(conditions, "_PROGRAMS_INTERVAL_S", 0.01)
    watched = conditions.Conditions(replace(phone, kernel="5.10-android12"), SystemClock())
    await watched.start()
    now = DeviceConditions(0, 0, power_source=watched.power.source, kind="phone")
    assert decide(Terms(power="mains"), now, battery_low=False).reason == "PowerUnknown"
    asking = asyncio.create_task(watched.ask_programs())
    program = install(phone, """echo '{"plugged": "PLUGGED_AC", "percentage": 50}'""")
    await eventually(lambda: watched.power == Power("mains", 50))
    Path(program).unlink()
    await eventually(lambda: watched.power.source == "unknown")
    asking.cancel()
