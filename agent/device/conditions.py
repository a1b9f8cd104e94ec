"""Reads the current power and link conditions once for all callers."""

import asyncio
from pathlib import Path

from cloudless.agent.device import classify, guest, heat, network, power
from cloudless.agent.device.host_report import HostReports
from cloudless.agent.device.system import System
from cloudless.aio.clock import Clock

_INTERVAL_MS = 5_000  # embedded controllers take milliseconds to report the battery's state
_PROGRAMS_INTERVAL_S = 30.0
_UNANSWERED_MAX = 4  # after this many consecutive failures, the last reading is too old to use


class Conditions:
    """Tracks the device's power source and whether its link is metered. Event loop only. `power` and `metered` are as
    of the last `refresh`. In a guest with a `host_report_file`, they are those of the host, and `host` has its other
    reports. A link of unknown kind counts as metered."""

    def __init__(self, system: System, clock: Clock, *, host_report_file: Path = Path()) -> None:
        """Detects the device's kind and uplink, and takes the first reading of power and metering."""
        self.system = system
        self._clock = clock
        self.host = HostReports(host_report_file) if host_report_file != Path() else None
        self.is_phone = power.is_android(system)
        self.is_guest = self.host is not None or classify.is_personal_guest(system)
        self._interface, self._is_cellular = network.uplink(system)
        self._link_program = "" if self.host else network.networkmanager_program()
        self._asked: power.Power | None = None  # as reported by a system program
        self._unanswered = 0
        self._is_started = False
        self._had_battery = False
        self.power = self._read_power()
        self.metered = self._is_cellular is not False
        self._read_at_ms = clock.monotonic_ms()
        self.refresh()

    @property
    def is_link_unknown(self) -> bool:
        return self._is_cellular is None

    @property
    def due_ms(self) -> int:
        """Returns when `refresh` may next find a change without a report of the host, on the monotonic clock."""
        now_ms = self._clock.monotonic_ms()
        if self.host is None:
            return self._read_at_ms + _INTERVAL_MS
        return now_ms + _INTERVAL_MS if self.host.is_silent(now_ms=now_ms) else self.host.expires_at_ms

    def refresh(self) -> None:
        """Reads the host's report, or refreshes readings older than 5 s. Takes at most a few milliseconds."""
        now_ms = self._clock.monotonic_ms()
        if self.host is not None:
            self.host.refresh(now_ms=now_ms)
            report = self.host.latest
            self.power = power.Power(report.power, int(report.battery_percent)) if report else power.UNKNOWN
            self.metered = bool(report and report.metered)
            return
        if now_ms - self._read_at_ms < _INTERVAL_MS:
            return
        self._read_at_ms = now_ms
        self.power = self._asked or self._read_power()
        interface, self._is_cellular = network.uplink(self.system)
        if interface != self._interface:
            self._interface = interface
            self.metered = self._is_cellular is not False

    def _read_power(self) -> power.Power:
        """Reads the power state, remembering whether the device has ever shown a battery."""
        self._had_battery = self._had_battery or bool(power.batteries(self.system))
        return power.read(self.system, had_battery=self._had_battery)

    def heat_margin(self) -> float | None:
        """Returns the degrees Celsius left to the nearest limit, as `heat.margin` does. It blocks, so call it in a
        thread."""
        return heat.margin(self.system, self.power)

    def shortcomings(self) -> list[str]:
        """Returns what the owner of a guest should be warned of."""
        return [feature.detail for feature in guest.shortcomings(self.system, has_host_reports=self.host is not None)]

    async def start(self) -> None:
        """Asks the system's programs for the first time, so that the first verdict rests on their answers."""
        if not self._is_started:
            self._is_started = True
            await self._ask()

    async def ask_programs(self) -> None:
        """Polls system programs until cancelled: Termux for the battery if sysfs shows none (Android), and
        NetworkManager for the link. Returns immediately if this is no phone, and has no NetworkManager."""
        await self.start()
        while self.is_phone or self._link_program:
            await asyncio.sleep(_PROGRAMS_INTERVAL_S)
            await self._ask()

    async def _ask(self) -> None:
        """Updates the battery's state from Termux on a phone, and the link's metering from NetworkManager."""
        if self.is_phone:
            program = power.termux_program(self.system)  # its owner may install or remove it at any time
            reported = await asyncio.to_thread(power.ask_termux, program) if program else None
            self._unanswered = 0 if reported else self._unanswered + 1
            if reported or not program or self._unanswered >= _UNANSWERED_MAX:
                self._asked = reported
                self.power = reported or self._read_power()
        if self._link_program:
            interface = self._interface
            metered = await asyncio.to_thread(network.is_metered_in_networkmanager, interface)
            if interface == self._interface:
                self.metered = metered or self._is_cellular is not False
