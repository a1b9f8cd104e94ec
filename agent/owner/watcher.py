"""Evaluates the owner's terms continuously and reports changes.

It wakes when one of the owner's files or a host's report changes, and when a reading or a deadline is due. If a file is
unreadable, the last valid terms stay in effect, also across agent restarts.
"""

import asyncio
import contextlib
import dataclasses
import json
import os
import time
from collections.abc import Callable
from datetime import datetime
from pathlib import Path
from typing import Final

import structlog
from prometheus_client import Gauge

from cloudless.agent.core import owner
from cloudless.agent.device import Conditions
from cloudless.agent.device.host_report import stamp
from cloudless.agent.device.power import Power
from cloudless.agent.owner import device_defaults, terms_file
from cloudless.agent.owner.file_changes import FileChanges
from cloudless.agent.owner.senses import Senses
from cloudless.agent.runtime.process import consent
from cloudless.aio.clock import Clock
from cloudless.aio.waiting import wait_for_event
from cloudless.config import AgentConfig, OwnerConfig
from cloudless.core.model import DeviceClass, DeviceInfo, OwnerTerms
from cloudless.errors import CloudlessError, InvalidArgument
from cloudless.host.files import write_private

log = structlog.get_logger(__name__)

ACCEPTING = Gauge("cloudless_owner_accepting", "1 while the owner's terms allow new work on this device.")
EVICTING = Gauge("cloudless_owner_evicting", "1 while the owner's terms allow nothing to run on this device.")

_POLL_INTERVAL_MS: Final = 1_000  # without inotify
_LATE_MS: Final = 10  # a timer may fire a little early
_PERSONAL: Final = (DeviceClass.PHONE, DeviceClass.LAPTOP, DeviceClass.DESKTOP)
_ASK_ANDROID: Final = "on Android, install Termux:API and its app"
STATE_FILE: Final = "owner.state.json"
# The agent's own settings, which the owner's file overrides. `cloudless-agent owner` cannot see its flags or
# environment.
SETTINGS: Final = tuple(field.name for field in dataclasses.fields(OwnerConfig) if field.name != "file")


class OwnerWatch:
    """Watches the owner's terms and the device's conditions. Event loop only. `terms`, `verdict` and `reported` are as
    of the last `poll`; `terms` is None while they are unknown. Only `run` calls `on_change`, whenever one of them
    changes."""

    def __init__(self, config: AgentConfig, conditions: Conditions, clock: Clock, *, halting: bool = False) -> None:
        """Reads the settings, and raises InvalidArgument if they are wrong. A `halting` agent runs only to stop the
        replicas, so its device counts as paused."""
        self._config = config
        self._conditions = conditions
        self._clock = clock
        terms_file.check(config.owner)
        self._senses = Senses(conditions, clock)
        self._defaults = device_defaults.of_device(config)
        self._settings = owner.with_defaults(terms_file.read_terms(config.owner), self._defaults)
        self._terms_path, self._pause_path = terms_file.terms_file(config), terms_file.pause_file(config)
        self._seen: tuple[object, object] | None = None
        self._pause: terms_file.Pause | None = None
        self._problem = ""
        self._warning = ""
        self._started = self._removed = False
        self._halting = halting
        self._may_sleep = ""
        self._noted: object = None
        self._shortcomings = conditions.shortcomings()
        self._reload_wanted = asyncio.Event()
        self._since_ms = clock.now_ms()
        self.terms: owner.Terms | None = self._settings
        self.verdict = owner.Verdict(battery_low=_was_battery_low(config.data_dir / STATE_FILE))
        self.reported = OwnerTerms()

    @property
    def limits(self) -> OwnerConfig:
        """Returns the current terms that affect the device description: its capacity, and its allowed uses."""
        if self.terms is None:
            return self._config.owner
        terms = self.terms
        return dataclasses.replace(
            self._config.owner,
            share=terms.share,
            cpu_millis=terms.cpu_millis,
            memory_bytes=terms.memory_bytes,
            allow_privileged=terms.allow_privileged,
            allow_unsandboxed=terms.allow_unsandboxed,
            dedicated=terms.dedicated,
        )

    @property
    def refuses_processes(self) -> bool:
        """Returns whether processes would have no sandbox here, and the owner has not agreed to that."""
        return consent.refuses(self._config.data_dir, self.terms)

    def comes_first(self, device: DeviceInfo) -> bool:
        """Returns whether replicas must give way to the owner's own programs."""
        return device.device_class in _PERSONAL and not (self.terms is not None and self.terms.dedicated)

    def learn_membership(self, *, is_member: bool) -> None:
        """Records whether the node is a member. A removed node's batch work is frozen, as nobody can collect it."""
        if self._removed == is_member:
            self._removed = not is_member
            self._reload_wanted.set()

    def learn_wakefulness(self, problem: str) -> None:
        """Takes the cause why the device could not be kept awake, for `owner status`; empty if it could."""
        may_sleep = problem and f"the device may fall asleep during batch work: {problem}"
        if may_sleep != self._may_sleep:
            log.info("owner.wakefulness", problem=problem)
            self._may_sleep = may_sleep
            self._reload_wanted.set()

    def reload(self) -> None:
        """Forces the files to be read again immediately."""
        self._seen = None
        self._reload_wanted.set()

    async def start(self) -> None:
        """Evaluates the terms before anything runs. Idempotent."""
        await self._conditions.start()
        await self.poll()
        self._started = True
        await self._note()

    async def run(self, on_change: Callable[[], None]) -> None:
        """Evaluates the terms until cancelled."""
        host = self._conditions.host
        files = FileChanges(
            [self._terms_path, self._pause_path, *([host.path] if host else [])], self._reload_wanted.set
        )
        try:
            while True:
                is_watched = files.renew()
                self._reload_wanted.clear()
                await self.poll()
                if self._all() != self._noted:
                    await self._note()
                    on_change()
                wait_ms = self._wait_ms() if is_watched else min(self._wait_ms(), _POLL_INTERVAL_MS)
                await wait_for_event(self._reload_wanted, wait_ms / 1000)
        finally:
            files.close()

    def _wait_ms(self) -> int:
        """Returns the time until the verdict may change without an event. It is a few seconds at most, so a jump of
        the wall clock is soon noticed too."""
        now_ms, monotonic_ms = self._clock.now_ms(), self._clock.monotonic_ms()
        waits_ms = [due_ms - monotonic_ms for due_ms in (self._conditions.due_ms, *self._senses.due_ms)]
        if self.terms is not None and self.terms.windows:
            waits_ms.append(60_000 - now_ms % 60_000)
        if self._pause is not None and self._pause.until_ms is not None and self._pause.holds(now_ms):
            waits_ms.append(self._pause.until_ms - now_ms)
        return max(0, min(waits_ms)) + _LATE_MS

    def _all(self) -> object:
        """Returns all the state whose change is saved and reported, for comparison."""
        return self.terms, self.verdict, self._problem, self._warning, self._may_sleep, self.refuses_processes

    def _situation(self, now_ms: int) -> owner.DeviceConditions:
        """Returns the device's current conditions, against which the terms are evaluated."""
        conditions, senses = self._conditions, self._senses
        weekday, minute = local_time(now_ms, senses.zone)
        return owner.DeviceConditions(
            weekday=weekday,
            minute=minute,
            paused=self._halting or (self._pause is not None and self._pause.holds(now_ms)),
            power_source=conditions.power.source,
            battery_percent=conditions.power.battery_percent,
            metered=conditions.metered,
            hot=senses.is_hot,
            removed=self._removed,
            host_silent=conditions.host is not None and conditions.host.is_silent(now_ms=self._clock.monotonic_ms()),
            host_busy=senses.host_load.busy,
            kind="phone" if conditions.is_phone else "guest" if conditions.is_guest else "computer",
            idle_ms=senses.idle_ms,
            zone_unknown=not senses.is_zone_known,
            link_unknown=conditions.is_link_unknown,
        )

    async def poll(self) -> None:
        """Evaluates the terms once, without calling `on_change`."""
        seen = (stamp(self._terms_path), stamp(self._pause_path))
        if seen != self._seen:
            await asyncio.to_thread(self._read)
            self._seen = seen
        self._conditions.refresh()
        await self._senses.read(self.terms or owner.Terms())
        now_ms, power = self._clock.now_ms(), self._conditions.power
        situation = self._situation(now_ms)
        before = self.verdict
        self.verdict = owner.decide(self.terms, situation, battery_low=before.battery_low)
        self.reported = owner.reported(self.terms, self.verdict)
        if (before.accepting, before.reason) != (self.verdict.accepting, self.verdict.reason):
            self._since_ms = now_ms
            step = f"{before.reason or 'Accepting'}->{self.verdict.reason or 'Accepting'}"
            log.info("owner.changed", transition=step, evicting=self.verdict.evicting, message=self.verdict.message)
        self._warn(power)
        ACCEPTING.set(self.verdict.accepting)
        EVICTING.set(self.verdict.evicting)

    def _warn(self, power: Power) -> None:
        """Warns once if a battery floor is set but the battery level cannot be read."""
        floor = self.terms.battery_floor_percent if self.terms else 0
        blind = floor > 0 and power.source != "mains" and power.battery_percent < 0 and self._conditions.host is None
        if blind and not self._warning:
            log.warning("owner.battery_unknown", floor_percent=floor, remedy=_ASK_ANDROID)
        self._warning = (
            f"the battery level cannot be read, so the battery floor has no effect: {_ASK_ANDROID}" if blind else ""
        )

    def _read(self) -> None:
        """Reads the files. Runs in a thread, so that a stalled SD card does not block the agent."""
        good = terms_file.good_file(self._config)
        self._pause = terms_file.read_pause(self._pause_path)
        try:
            found = owner.with_defaults(terms_file.read_terms(self._config.owner, self._terms_path), self._defaults)
        except InvalidArgument as error:
            if error.message != self._problem:
                log.error("owner.terms_bad", cause=error.message, remedy=error.remedy)
            if not self._started:
                self.terms = self._remembered(good)
            self._problem = error.message
            return
        if found != self.terms or self._problem:
            log.info("owner.terms", hours=list(found.hours), share=found.share, namespaces=list(found.namespaces))
        self.terms, self._problem = found, ""
        try:
            if self._terms_path.exists():
                data = self._terms_path.read_bytes()
                if not good.exists() or good.read_bytes() != data:
                    write_private(good, data)
            else:
                good.unlink(missing_ok=True)
        except OSError as error:
            log.warning("owner.not_remembered", cause=str(error))

    def _remembered(self, good: Path) -> owner.Terms | None:
        """Returns the terms from the copy of the last valid file, or None."""
        if not good.exists():
            return None
        with contextlib.suppress(CloudlessError):
            return owner.with_defaults(terms_file.read_terms(self._config.owner, good), self._defaults)
        return None

    async def _note(self) -> None:
        """Writes the state file for `cloudless-agent owner show`."""
        self._noted = self._all()
        state = {
            "accepting": self.verdict.accepting,
            "reason": self.verdict.reason,
            "message": self.verdict.message,
            "evicting": self.verdict.evicting,
            "sinceMs": self._since_ms,
            "problem": self._problem,
            "warning": self._warning,
            "shortcomings": [*self._shortcomings, self._may_sleep],
            "hostReportFile": str(self._conditions.host.path) if self._conditions.host else "",
            "defaults": self._defaults and dataclasses.asdict(self._defaults),
            "pid": os.getpid(),
            "settings": {name: getattr(self._config.owner, name) for name in SETTINGS},
        }
        try:
            data = (json.dumps(state) + "\n").encode()
            await asyncio.to_thread(write_private, self._config.data_dir / STATE_FILE, data)
        except OSError as error:
            log.warning("owner.not_noted", cause=str(error))


def _was_battery_low(state_file: Path) -> bool:
    """Returns whether the last agent saw a low battery, which still holds if the level cannot be read now."""
    try:
        return bool(json.loads(state_file.read_bytes())["reason"] == owner.Reason.BATTERY_LOW)
    except OSError, ValueError, LookupError, TypeError:
        return False


def local_time(now_ms: int, zone: object = None) -> tuple[int, int]:
    """Returns the weekday (0 for Monday) and the minute of the day in `zone`, by default the device's own."""
    if zone is None:
        time.tzset()  # the device's time zone may have changed
        local = time.localtime(now_ms / 1000)
        return local.tm_wday, local.tm_hour * 60 + local.tm_min
    there = datetime.fromtimestamp(now_ms / 1000, zone)  # type: ignore[arg-type]
    return there.weekday(), there.hour * 60 + there.minute
