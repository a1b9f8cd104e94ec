"""Measures the host for the agent in the guest, which reads the result from its `host_report_file`."""

import time
import warnings
from collections import deque
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, tzinfo
from typing import Any, Final

import psutil
import tzlocal

from cloudless.host_program.system import System

_LOAD_SAMPLES: Final = 4  # host and guest are not measured at the same instant, which matters less over 3 s
_ZONE_INTERVAL_S: Final = 60


@dataclass(frozen=True, slots=True)
class CpuTimes:
    """Holds totals of CPU time in seconds, over all cores."""

    all_s: float  # of the host, busy or idle
    busy_s: float  # of the host, with the guest's
    guest_s: float  # as the guest counts it, which includes time in which the host ran something else
    machines_s: float | None  # of the processes of all virtual machines; None if there are none to be seen


def busy_percent(*, before: CpuTimes, after: CpuTimes) -> float | None:
    """Returns the host's CPU use without the guest's. Both measures of the guest's use err upwards, so the lower one
    counts."""
    all_s = after.all_s - before.all_s
    if all_s <= 0:
        return None
    guest_s = after.guest_s - before.guest_s
    if before.machines_s is not None and after.machines_s is not None:
        guest_s = min(guest_s, after.machines_s - before.machines_s)
    others_s = after.busy_s - before.busy_s - max(guest_s, 0)
    return round(min(max(100 * others_s / all_s, 0), 100), 1)


def power() -> tuple[str, int]:
    """Returns the source of power, and the battery's charge in percent or -1."""
    try:
        battery = psutil.sensors_battery()
    except OSError, RuntimeError:
        return "unknown", -1
    if battery is None:
        return "mains", -1
    source = {True: "mains", False: "battery", None: "unknown"}[battery.power_plugged]
    return source, round(battery.percent) if 0 <= battery.percent <= 100 else -1  # Windows has 255 for unknown


class Reporter:
    """Makes the reports for one run of the guest."""

    def __init__(self, system: System) -> None:
        """Finds the host's processes that run the guest, and starts with no CPU samples."""
        self._system = system
        self._machines: list[psutil.Process] = []
        for process in psutil.process_iter():
            with suppress(psutil.Error, OSError):
                if process.name().startswith(system.guest_processes):
                    self._machines.append(process)
        self._samples: deque[CpuTimes] = deque(maxlen=_LOAD_SAMPLES)
        self._zone: tzinfo | None = None
        self._zone_due_s = 0.0

    def count_cpu(self, *, guest_s: float) -> None:
        """Takes a sample of the CPU times. `guest_s` is the total that the guest has just reported."""
        times = psutil.cpu_times()
        busy_s = times.user + times.system + getattr(times, "nice", 0)
        self._samples.append(CpuTimes(busy_s + times.idle, busy_s, guest_s, self._machines_s()))

    def report(self) -> dict[str, Any]:
        """Returns the host's power, idle time, CPU load, metering and time zone as a dictionary."""
        source, charge_percent = power()
        zone = self._time_zone()
        offset = datetime.now().astimezone(zone).utcoffset()
        return {
            "version": 1,
            "system": self._system.name,
            "power": source,
            "batteryPercent": charge_percent,
            "idleSeconds": self._system.idle_s(),
            "busyPercent": busy_percent(before=self._samples[0], after=self._samples[-1]) if self._samples else None,
            "metered": self._system.is_metered(),
            "timeZone": getattr(zone, "key", "") or "",
            "utcOffsetSeconds": int(offset.total_seconds()) if offset else 0,
        }

    def _machines_s(self) -> float | None:
        """Returns the CPU seconds that the processes of virtual machines have used, or None if that is unknown."""
        with suppress(psutil.Error, OSError):
            return sum(sum(process.cpu_times()[:2]) for process in self._machines) or None
        return None

    def _time_zone(self) -> tzinfo | None:
        """Returns the local time zone, which it reloads at intervals, or None if it is unknown."""
        if time.monotonic() >= self._zone_due_s:  # a laptop travels
            self._zone, self._zone_due_s = None, time.monotonic() + _ZONE_INTERVAL_S
            with suppress(LookupError, ValueError, OSError), warnings.catch_warnings(action="ignore"):
                self._zone = tzlocal.reload_localzone()
        return self._zone
