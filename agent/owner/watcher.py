"""Evaluates the owner's terms continuously and reports changes.

Every second it checks the modification times of the owner's files, and the device's clock, power and link. If a file is
unreadable, the last valid terms stay in effect, also across agent restarts.
"""

from __future__ import annotations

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
from cloudless.aio.clock import Clock
from cloudless.aio.waiting import wait_for_event
from cloudless.config import AgentConfig, OwnerConfig
from cloudless.core.model import DeviceClass, DeviceInfo, OwnerTerms
from cloudless.errors import CloudlessError, InvalidArgument
from cloudless.host.files import write_private

log = structlog.get_logger(__name__)

ACCEPTING = Gauge("cloudless_owner_accepting", "1 while the owner's terms allow new work on this device.")
EVICTING = Gauge("cloudless_owner_evicting", "1 while the owner's terms allow nothing to run on this device.")

_INTERVAL_S: Final = 1.0
_HEAT_INTERVAL_MS: Final = 5_000
_PERSONAL: Final = (DeviceClass.PHONE, DeviceClass.LAPTOP, DeviceClass.DESKTOP)
_ASK_ANDROID: Final = "on Android, install Termux:API and its app"
STATE_FILE: Final = "owner.state.json"
# The agent's own settings, which the owner's file overrides. `cloudless-agent owner` cannot see its flags or
# environment.
SETTINGS: Final = tuple(field.name for field in dataclasses.fields(OwnerConfig) if field.name != "file")


class OwnerWatch:
    """Event loop only. `terms`, `verdict` and `reported` are as of the last `poll`; `terms` is None while they are
    unknown. Only `run` calls `on_change`, whenever one of them changes."""

    def __init__(self, config: AgentConfig, conditions: Conditions, clock: Clock, *, halting: bool = False) -> None:
        """A `halting` agent runs only to stop the replicas, so its device counts as paused. Raises InvalidArgument when
        the settings themselves are wrong."""
        self._config = config
        self._conditions = conditions
        self._clock = clock
        self._zone = terms_file.zone_of(config.owner)
        self._defaults = device_defaults.of_device(config)
        self._settings = owner.with_defaults(terms_file.read_terms(config.owner), self._defaults)
        self._hot_at_ms: int | None = None
        self._heat_due_ms = 0
        self._terms_path, self._pause_path = terms_file.terms_file(config), terms_file.pause_file(config)
        self._seen: tuple[object, object] | None = None
        self._pause: terms_file.Pause | None = None
        self._problem = ""
        self._warning = ""
        self._started = self._removed = False
        self._halting = halting
        self._host_load = owner.HostLoad()
        self._shortcomings = conditions.shortcomings()
        self._reload_wanted = asyncio.Event()
        self._since_ms = clock.now_ms()
        self.terms: owner.Terms | None = self._settings
        self.verdict = owner.Verdict()
        self.reported = OwnerTerms()

    @property
    def limits(self) -> OwnerConfig:
        """The current terms that affect the device description: its capacity, and its allowed uses."""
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

    def comes_first(self, device: DeviceInfo) -> bool:
        """Whether replicas must give way to the owner's own programs."""
        return device.device_class in _PERSONAL and not (self.terms is not None and self.terms.dedicated)

    def learn_membership(self, *, is_member: bool) -> None:
        """Nobody can collect the batch work of a removed node, so it is frozen."""
        if self._removed == is_member:
            self._removed = not is_member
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
        while True:
            await wait_for_event(self._reload_wanted, _INTERVAL_S)
            self._reload_wanted.clear()
            before = self._all()
            await self.poll()
            if self._all() != before:
                await self._note()
                on_change()

    def _all(self) -> object:
        return self.terms, self.reported, self._problem, self._warning

    async def poll(self) -> None:
        """Evaluates the terms once, without calling `on_change`."""
        seen = (stamp(self._terms_path), stamp(self._pause_path))
        if seen != self._seen:
            await asyncio.to_thread(self._read)
            self._seen = seen
        self._conditions.refresh()
        await self._read_heat()
        now_ms, power = self._clock.now_ms(), self._conditions.power
        host, monotonic_ms = self._conditions.host, self._clock.monotonic_ms()
        report = host.latest if host else None
        self._host_load = owner.host_load(self._host_load, report.busy_percent if report else None, now_ms=monotonic_ms)
        weekday, minute = local_time(now_ms, self._zone or (report.zone if report else None))
        situation = owner.DeviceConditions(
            weekday=weekday,
            minute=minute,
            paused=self._halting or (self._pause is not None and self._pause.holds(now_ms)),
            power_source=power.source,
            battery_percent=power.battery_percent,
            metered=self._conditions.metered,
            hot=self._hot_at_ms is not None,
            removed=self._removed,
            host_silent=host is not None and host.is_silent(now_ms=monotonic_ms),
            host_busy=self._host_load.busy,
        )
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

    async def _read_heat(self) -> None:
        now_ms = self._clock.monotonic_ms()
        if self.terms is not None and self.terms.when_hot == "pause" and now_ms >= self._heat_due_ms:
            self._heat_due_ms = now_ms + _HEAT_INTERVAL_MS
            margin_c = await asyncio.to_thread(self._conditions.heat_margin)
            self._hot_at_ms = owner.hot_at_ms(self._hot_at_ms, margin_c, now_ms=now_ms)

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
        if not good.exists():
            return None
        with contextlib.suppress(CloudlessError):
            return owner.with_defaults(terms_file.read_terms(self._config.owner, good), self._defaults)
        return None

    async def _note(self) -> None:
        """Writes the state file for `cloudless-agent owner show`."""
        state = {
            "accepting": self.verdict.accepting,
            "reason": self.verdict.reason,
            "message": self.verdict.message,
            "evicting": self.verdict.evicting,
            "sinceMs": self._since_ms,
            "problem": self._problem,
            "warning": self._warning,
            "shortcomings": self._shortcomings,
            "defaults": self._defaults and dataclasses.asdict(self._defaults),
            "pid": os.getpid(),
            "settings": {name: getattr(self._config.owner, name) for name in SETTINGS},
        }
        try:
            data = (json.dumps(state) + "\n").encode()
            await asyncio.to_thread(write_private, self._config.data_dir / STATE_FILE, data)
        except OSError as error:
            log.warning("owner.not_noted", cause=str(error))


def local_time(now_ms: int, zone: object = None) -> tuple[int, int]:
    """The local (weekday, 0 for Monday; minute of the day) in `zone`. None: the device's current time zone."""
    if zone is None:
        time.tzset()  # the device's time zone may have changed
        local = time.localtime(now_ms / 1000)
        return local.tm_wday, local.tm_hour * 60 + local.tm_min
    there = datetime.fromtimestamp(now_ms / 1000, zone)  # type: ignore[arg-type]
    return there.weekday(), there.hour * 60 + there.minute
