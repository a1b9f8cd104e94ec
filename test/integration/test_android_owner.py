"""What a phone knows of its time zone, its link and its screen, under Android's rules."""

import re
import subprocess
import sys
from subprocess import PIPE

import pytest

from cloudless.testing.android.device import android
from cloudless.testing.android.rules import RELEASES

# Evaluates the terms in owner.yaml for each line of its input, a minute later each time, from 12:00 UTC in January.
WATCH = """
import asyncio, pathlib, sys, structlog
from cloudless.agent.device import Conditions, System
from cloudless.agent.owner.watcher import OwnerWatch
from cloudless.config import AgentConfig
structlog.configure(logger_factory=structlog.PrintLoggerFactory(sys.stderr))
class Clock:
    ms = 1_799_064_000_000
    def now_ms(self): return self.ms
    monotonic_ms = now_ms
async def main(clock):
    watch = OwnerWatch(AgentConfig(data_dir=pathlib.Path.cwd()), Conditions(System.here(), clock), clock)
    await watch.start()
    for _ in sys.stdin:
        clock.ms += 60_000
        await watch.poll()
        print(watch.verdict.reason, watch.verdict.message, flush=True)
asyncio.run(main(Clock()))
"""


@pytest.fixture
def network():
    """Enters a network in which mobile data is up beside Wi-Fi. Like Android's, its main table has no default route."""
    with subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; cat"], stdin=PIPE, stdout=PIPE) as holder:
        holder.stdout.readline()
        enter = ["nsenter", f"--target={holder.pid}", "--net"]
        links = {"rmnet_data0": "10.1.1.2", "wlan0": "10.1.2.2", "tun0": "10.1.3.2", "v4-rmnet_data0": "192.0.0.4"}
        script = ["rule add lookup 100"]
        for number, (name, address) in enumerate(links.items()):
            script += [f"link add {name} type veth peer far{number}", f"address add {address}/24 dev {name}"]
            script += [f"link set {name} up", f"link set far{number} up"]
        script.append("route add default dev wlan0 table 100")
        subprocess.run([*enter, "ip", "-batch", "-"], input="\n".join(script), text=True, check=True)
        yield enter


@pytest.fixture(params=RELEASES)
def phone(request, network):
    with android(request.param, enter=network) as phone:
        yield phone


@pytest.fixture
def verdict(phone):
    with subprocess.Popen(phone.command(sys.executable, "-c", WATCH), stdin=PIPE, stdout=PIPE, text=True) as watch:

        def ask():
            watch.stdin.write("\n")
            watch.stdin.flush()
            line = watch.stdout.readline()
            assert line, "the watch has ended"
            return line.strip()

        yield ask


def test_a_phone_notices_mobile_data(phone, network, verdict):
    def leave_by(link):
        subprocess.run([*network, "ip", "route", "replace", "default", "dev", link, "table", "100"], check=True)
        return verdict()

    assert verdict() == ""
    assert leave_by("rmnet_data0").startswith("Metered")
    assert leave_by("wlan0") == ""
    assert leave_by("v4-rmnet_data0").startswith("Metered")
    behind_vpn = leave_by("tun0")
    assert re.match(r"LinkUnknown .*VPN.*--allow-metered true", behind_vpn)
    phone.write("owner.yaml", "allow_metered: true")
    assert verdict() == ""


def test_hours_are_in_the_time_zone_of_the_phone(phone, verdict):
    def owner(*arguments):
        code = f"from cloudless.agent.cli.owner import main; main({[*arguments, '--data-dir=.']})"
        return phone.python(code)

    phone.set_property("persist.sys.timezone", "")
    assert "the time zone is unknown" in owner("set", "--hours", "13:00-14:00")
    assert re.match(r"TimeZoneUnknown .*--time-zone", verdict())
    phone.set_property("persist.sys.timezone", "Europe/Berlin")
    assert verdict() == ""
    phone.set_property("persist.sys.timezone", "Asia/Tokyo")
    assert verdict().startswith("OutsideHours")
    owner("set", "--time-zone", "Europe/Paris")
    assert verdict() == ""


def test_a_phone_is_idle_while_its_screen_is_off(phone, verdict):
    phone.write("owner.yaml", "idle: 2m")
    assert re.match(r"IdleTimeUnknown .*--idle 0", verdict())
    phone.set_property("debug.tracing.screen_state", "1")
    assert [verdict()[:5] for _ in range(3)] == ["InUse", "InUse", ""]
    phone.set_property("debug.tracing.screen_state", "2")
    assert verdict().startswith("InUse")
