"""The phone as a test sees it."""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import signal
import subprocess
import sys
import tempfile
import weakref
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import psutil

from cloudless.dev.fabric import LocalFabric
from cloudless.testing.android import rules, termux
from cloudless.testing.missing import missing
from cloudless.testing.releases import new_key, release_of_checkout
from cloudless.testing.waiting import until

PROGRAMS, STATE = ".local/lib/cloudless-agent", ".local/state/cloudless-agent"
_USERS = itertools.count(200_000_000 + os.getpid() * 64)  # no other process has them
# In a process, because the coordinator may be reachable only from the phone's network.
_UPLOAD = """
import pathlib, sys
from cloudless.ctl.app import App
from cloudless.ctl.commands.upgrade.upload import upload
upload(App(environment={"CLOUDLESS_CONFIG": sys.argv[1]}), pathlib.Path(sys.argv[2]), current=True)
"""
_WITH_RELEASE: weakref.WeakSet[LocalFabric] = weakref.WeakSet()
# Several phones share the test's network, which has no link that looks like Wi-Fi.
_SETTINGS = {
    "owner": {"allow_metered": True},
    "metrics": {"listen": "127.0.0.1:0"},
    "discovery": {"methods": ["calls"]},
    "mesh": {"listen": "127.0.0.1:0", "open_port": False},
    "storage": {"listen": "127.0.0.1:0", "s3_listen": "127.0.0.1:0", "s3_local_port": 0},
}


@dataclass(frozen=True)
class Android:
    """`enter`: a command prefix, as of `Hosts.enter`. Without one, the phone shares the test's network."""

    directory: Path
    release: int
    uid: int
    enter: Sequence[str] = ()

    @property
    def home(self) -> Path:
        """Termux's home directory, as the test sees it."""
        return self.directory / "files/home"

    @property
    def data(self) -> Path:
        return self.home / STATE / "agent"

    def command(self, *argv: str, environment: Mapping[str, str] | None = None) -> list[str]:
        """Returns the command that runs `argv` in Termux's home directory, under the rules."""
        variables = [f"{name}={value}" for name, value in {**termux.ENVIRONMENT, **(environment or {})}.items()]
        script = str(Path(__file__).resolve().with_name("enter.py"))
        place = (str(self.directory), str(self.release), str(self.uid))
        return [*self.enter, sys.executable, script, *place, *variables, *argv]

    def run(
        self, *argv: str, stdin: str = "", environment: Mapping[str, str] | None = None, check: bool = True
    ) -> subprocess.CompletedProcess[str]:
        command = self.command(*argv, environment=environment)
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=300, check=False)
        assert not (check and done.returncode), f"status {done.returncode}: {done.stdout}{done.stderr}"
        return done

    def python(self, code: str) -> str:
        """Returns the output of this code, which can import the checkout."""
        return self.run(sys.executable, "-c", code).stdout.strip()

    def agent(self, *arguments: str) -> str:
        """Returns the output of the installed `cloudless-agent`."""
        return self.run("cloudless-agent", *arguments).stdout

    def write(self, name: str, text: str) -> None:
        """Writes a file below the home directory."""
        self.run("sh", "-c", 'mkdir -p "$(dirname "$0")" && cat >"$0"', name, stdin=text)

    def set_property(self, name: str, value: str) -> None:
        (self.directory / "files/properties" / name).write_text(f"{value}\n")

    def set_api(self, method: str, answer: Mapping[str, Any] | None) -> None:
        """Sets the answer of Termux:API to `BatteryStatus` or `WifiConnectionInfo`. With None, it never answers."""
        path = self.directory / "files/api" / method
        if answer is None:
            path.unlink(missing_ok=True)
        else:
            path.with_suffix(".new").write_text(json.dumps(answer, indent=2) + "\n")
            path.with_suffix(".new").rename(path)

    def set_battery(self, *, plugged: bool, percent: int = 80) -> None:
        """The fields are those of Termux:API's BatteryStatusAPI.java."""
        source, status = ("PLUGGED_AC", "CHARGING") if plugged else ("UNPLUGGED", "DISCHARGING")
        answer = {"health": "GOOD", "percentage": percent, "plugged": source, "status": status, "temperature": 27.5}
        self.set_api("BatteryStatus", answer)

    def set_wifi(self, *, connected: bool) -> None:
        """The fields are those of Termux:API's WifiAPI.java, for an app without the location permission."""
        hidden = {"bssid": "02:00:00:00:00:00" if connected else None, "ssid": "<unknown ssid>", "network_id": -1}
        link = {"ip": "192.168.1.23", "link_speed_mbps": 433, "rssi": -50, "supplicant_state": "COMPLETED"}
        if not connected:
            link = {"ip": "0.0.0.0", "link_speed_mbps": -1, "rssi": -127, "supplicant_state": "DISCONNECTED"}  # noqa: S104
        self.set_api("WifiConnectionInfo", hidden | link)

    def calls(self) -> list[str]:
        """Returns the calls of `pkg` and of the wake lock's programs so far."""
        path = self.directory / "files/calls"
        return path.read_text().splitlines() if path.exists() else []

    def join(
        self, fabric: LocalFabric, name: str, *, answer: str = "yes", settings: Mapping[str, Any] | None = None
    ) -> str:
        """Runs the join line on a terminal, answers the installer's question, and returns all that it printed.
        `settings` replace sections of agent.yaml."""
        if fabric not in _WITH_RELEASE:
            release = Path(tempfile.mkdtemp(dir=self.directory))
            release_of_checkout(release / "release", new_key(release))
            upload = [*self.enter, sys.executable, "-c", _UPLOAD, str(fabric.context_file), str(release / "release")]
            subprocess.run(upload, check=True, capture_output=True, timeout=120)
            _WITH_RELEASE.add(fabric)
        if not (self.home / (file := ".config/cloudless-agent/agent.yaml")).exists():
            sections = _SETTINGS | dict(settings or {})
            self.write(file, "".join(f"{key}: {json.dumps(value)}\n" for key, value in sections.items()))
        self.write("line", json.loads(fabric.ctl("join", name, "-o", "json").stdout)["command"])
        on_terminal = ("script", "--quiet", "--return", "--command", "sh line", "/dev/null")
        said = self.run(*on_terminal, stdin=f"{answer}\n").stdout
        fabric.wait_for(lambda: name in fabric.ready_nodes(), what=f"{name} to be ready")
        return said.replace("\r\n", "\n")

    def log(self) -> str:
        path = self.home / STATE / "agent.log"
        return path.read_text() if path.exists() else ""

    def processes(self) -> list[psutil.Process]:
        found = psutil.process_iter(["uids", "status", "cmdline"])
        living = (process for process in found if process.info["status"] != psutil.STATUS_ZOMBIE)
        return [process for process in living if process.info["uids"] and process.info["uids"].real == self.uid]

    def kill(self) -> None:
        """Kills all of Termux's processes, as Android does."""

        def gone() -> bool:
            for process in (left := self.processes()):
                with contextlib.suppress(psutil.NoSuchProcess):
                    process.send_signal(signal.SIGKILL)
            return not left

        until(gone)


@contextlib.contextmanager
def android(release: int = rules.NEWEST, *, enter: Sequence[str] = ()) -> Iterator[Android]:
    """A phone with a new Termux, on Wi-Fi and mains power, in Berlin."""
    if os.geteuid() != 0:
        missing("root, to become another user")
    with tempfile.TemporaryDirectory(prefix="android-", dir="/tmp") as directory:
        phone = Android(Path(directory), release, next(_USERS), enter)
        termux.install(phone.directory, phone.uid)
        phone.set_property("ro.build.version.release", str(release))
        phone.set_property("ro.build.version.sdk", str(rules.SDK[release]))
        phone.set_property("persist.sys.timezone", "Europe/Berlin")
        phone.set_battery(plugged=True)
        phone.set_wifi(connected=True)
        try:
            yield phone
        finally:
            print(phone.log()[-4000:])
            phone.kill()


@contextlib.contextmanager
def android_phone(
    fabric: LocalFabric,
    name: str = "phone",
    *,
    release: int = rules.NEWEST,
    settings: Mapping[str, Any] | None = None,
    enter: Sequence[str] = (),
) -> Iterator[Android]:
    """A ready node whose owner has agreed to work without a sandbox. The fabric gets a release of this checkout."""
    with android(release, enter=enter) as phone:
        phone.join(fabric, name, settings=settings)
        yield phone
