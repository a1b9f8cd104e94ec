"""Idle time and inhibitors, against the real logind, D-Bus and X server."""

import contextlib
import math
import os
import subprocess
import sys
import time

import pytest

from cloudless.host import keep_awake
from cloudless.host.idle_time import IdleTime
from cloudless.host.logins import Logins
from cloudless.testing.fixtures.logind import logind
from cloudless.testing.missing import require_program
from cloudless.testing.waiting import until

NOBODY = 65534
SESSION = ("org.freedesktop.login1", "/org/freedesktop/login1/session/_31", "org.freedesktop.login1.Session")
# The signature and names of Mutter's IdleMonitor.
GNOME = """
import dbus, dbus.service, dbus.mainloop.glib, gi.repository.GLib
bus = dbus.SessionBus(mainloop=dbus.mainloop.glib.DBusGMainLoop())
class Monitor(dbus.service.Object):
    @dbus.service.method("org.gnome.Mutter.IdleMonitor", out_signature="t")
    def GetIdletime(self):
        return 754_000
monitor = Monitor(bus, "/org/gnome/Mutter/IdleMonitor/Core")
names = [dbus.service.BusName(name, bus) for name in ("org.gnome.SessionManager", "org.gnome.Mutter.IdleMonitor")]
gi.repository.GLib.MainLoop().run()
"""


class Clock:
    ms = 0

    def monotonic_ms(self):
        return self.ms

    def now_ms(self):
        return int(time.time() * 1000)


@contextlib.contextmanager
def running(command, **options):
    with subprocess.Popen(command, **options) as process:
        try:
            yield process
        finally:
            process.terminate()


def write(root, name, text=""):
    (root / name).parent.mkdir(parents=True, exist_ok=True)
    (root / name).write_text(text)
    return root / name


def test_a_computer_without_logins_is_idle_and_blocks_only_the_idle_action():
    holder = keep_awake.Holder()
    with logind() as host:
        assert IdleTime(host.logins, Clock()).idle_ms() == math.inf
        commands, problem = keep_awake.inhibitors(host.logins)
        assert (problem, holder.hold(commands)) == ("", "")
        until(lambda: host.inhibited() == ["idle"])
        holder.hold(())
        until(lambda: not host.inhibited())


def test_without_logind_nothing_is_claimed(tmp_path):
    logins = Logins(tmp_path, lambda command: ["false"])
    assert IdleTime(logins, Clock()).idle_ms() is None
    assert keep_awake.inhibitors(logins) == ([], "systemd-logind does not answer")


def test_input_on_the_terminal_of_a_login_counts_and_output_does_not():
    keyboard, terminal = os.openpty()
    name = os.ttyname(terminal)
    with logind({"TYPE": "tty", "TTY": name.removeprefix("/dev/")}) as host:
        (host.root / "dev").symlink_to("/dev")
        idle = IdleTime(host.logins, Clock())
        os.utime(name, (time.time() - 3600,) * 2)
        os.write(terminal, b"output")
        assert idle.idle_ms() >= 3_600_000
        os.write(keyboard, b"ls\n")
        os.read(terminal, 3)
        assert idle.idle_ms() < 600_000
    os.close(keyboard)
    os.close(terminal)


def test_a_desktop_that_does_not_tell_is_idle_only_while_it_is_locked():
    with logind({"TYPE": "wayland"}) as host:
        clock = Clock()
        idle = IdleTime(host.logins, clock)
        assert idle.idle_ms() is None
        host.run("busctl", "call", *SESSION, "SetLockedHint", "b", "true")
        assert idle.idle_ms() == 0
        clock.ms += 60_000
        assert idle.idle_ms() == 60_000
        host.run("busctl", "call", *SESSION, "SetLockedHint", "b", "false")
        assert idle.idle_ms() is None


def test_an_x_server_tells_its_idle_time():
    require_program("xprintidle")
    with running([require_program("Xvfb"), "-displayfd", "1", "-noreset"], stdout=subprocess.PIPE, text=True) as server:
        display = f":{server.stdout.readline().strip()}"
        with logind({"TYPE": "x11", "DISPLAY": display}) as host:
            idle = IdleTime(host.logins, Clock())
            first = idle.idle_ms()
            until(lambda: idle.idle_ms() > first)


def test_keyboards_and_pointers_count_but_sensors_do_not(tmp_path):
    handlers = ("sysrq kbd leds event0", "event1 js0", "mouse0 event2")
    write(tmp_path, "proc/bus/input/devices", "".join(f"H: Handlers={line} \n\n" for line in handlers))
    (tmp_path / "dev/input").mkdir(parents=True)
    for number in range(3):
        os.mkfifo(tmp_path / f"dev/input/event{number}")
    clock = Clock()
    with contextlib.closing(IdleTime(Logins(tmp_path, lambda command: ["false"]), clock)) as idle:
        assert idle.idle_ms() == 0
        for number in (0, 2):
            clock.ms += 5_000
            assert idle.idle_ms() == 5_000
            (tmp_path / f"dev/input/event{number}").write_bytes(bytes(24))
            assert idle.idle_ms() == 0
        with pytest.raises(OSError, match="No such device"):  # the sensor has no reader
            os.open(tmp_path / "dev/input/event1", os.O_WRONLY | os.O_NONBLOCK)


def test_root_asks_the_desktop_of_a_user_as_that_user(monkeypatch):
    with logind({"TYPE": "wayland", "UID": NOBODY}) as host:
        runtime, logins = host.root / f"run/user/{NOBODY}", host.logins
        runtime.mkdir(mode=0o700, parents=True)
        os.chown(runtime, NOBODY, NOBODY)
        (login,) = logins.sessions()
        bus = logins.on_desktop(login, "dbus-daemon", "--session", f"--address=unix:path={runtime}/bus")
        with running(bus):
            until(lambda: logins.services(login))
            with running(logins.on_desktop(login, "/usr/bin/python3", "-c", GNOME)):
                until(lambda: IdleTime(logins, Clock()).idle_ms() == 754_000)
                write(host.root, "bin/gnome-session-inhibit").chmod(0o755)
                monkeypatch.setenv("PATH", f"{host.root}/bin:{os.environ['PATH']}")
                (command,), problem = keep_awake.inhibitors(logins)
                assert {f"--reuid={NOBODY}", "gnome-session-inhibit", "suspend"} < set(command)
                assert not problem


def test_sleep_is_not_blocked_where_that_would_disable_the_lid():
    holder = keep_awake.Holder()
    with logind({"TYPE": "wayland"}) as host:
        write(host.root, "proc/acpi/button/lid/LID0/state", "state:      open\n")
        holder.hold(keep_awake.inhibitors(host.logins)[0])
        until(lambda: host.inhibited() == ["sleep"])  # logind itself ignores that for the lid
        desktop = host.enter(["systemd-inhibit", "--what=handle-lid-switch", "cat"])
        with subprocess.Popen(desktop, stdin=subprocess.PIPE):
            until(lambda: host.logins.lid() == (False, True))
            commands, problem = keep_awake.inhibitors(host.logins)
        holder.hold(commands)
        until(lambda: not host.inhibited())
        assert "leaves the lid working" in problem


def test_a_closed_lid_ends_every_inhibitor(monkeypatch):
    with logind({"TYPE": "wayland"}) as host:
        monkeypatch.setattr(Logins, "lid", lambda self: (True, False))  # this machine has no lid to close
        assert keep_awake.inhibitors(host.logins) == ([], "")


def test_a_refused_inhibitor_is_reported():
    holder = keep_awake.Holder()
    with logind() as host:
        refusing = Logins(host.root, lambda command: host.enter(["setpriv", f"--reuid={NOBODY}", *command]))
        commands, _ = keep_awake.inhibitors(refusing)
        assert "Failed to inhibit" in until(lambda: holder.hold(commands))
        holder.hold(())


def test_inhibitors_end_with_a_killed_agent(tmp_path):
    with logind() as host:
        commands = [*keep_awake.inhibitors(host.logins)[0], keep_awake.marker(tmp_path / "keep-awake")]
        code = f"from cloudless.host.keep_awake import Holder; holder = Holder(); holder.hold({commands}); input()"
        with subprocess.Popen([sys.executable, "-c", code], stdin=subprocess.PIPE) as agent:
            until(lambda: host.inhibited() and (tmp_path / "keep-awake").exists())
            agent.kill()
        until(lambda: not host.inhibited() and not (tmp_path / "keep-awake").exists())
