"""Reads the conditions that cost a thread or a program, each only while a term depends on it and when it is due."""

import asyncio
import os
from datetime import tzinfo
from typing import TYPE_CHECKING, Final

from cloudless.agent.core import owner
from cloudless.agent.device import Conditions, android
from cloudless.agent.owner import terms_file
from cloudless.agent.rootless import host as host_network
from cloudless.aio.clock import Clock

if TYPE_CHECKING:
    from cloudless.host.idle_time import IdleTime

_HEAT_INTERVAL_MS: Final = 5_000
_SLOW_INTERVAL_MS: Final = 30_000
_COLD_MARGIN_C: Final = 20
_IDLE_INTERVAL_MS: Final = 2_000


class Senses:
    """Reads heat, time zone, idle time and the host's load. Event loop only. The attributes are as of the last `read`.
    `zone` is None for the C library's time zone."""

    def __init__(self, conditions: Conditions, clock: Clock) -> None:
        self._conditions = conditions
        self._clock = clock
        self._due_ms: dict[str, int] = {}
        self._terms: owner.Terms | None = None
        self._hot_at_ms: int | None = None
        self._phone_zone: tzinfo | None = None
        self._screen_off_since_ms: int | None = None
        self._idle_time: IdleTime | None = None
        self.zone: tzinfo | None = None
        self.is_zone_known = True
        self.idle_ms: float | None = None
        self.host_load = owner.HostLoad()

    @property
    def is_hot(self) -> bool:
        return self._hot_at_ms is not None

    @property
    def due_ms(self) -> list[int]:
        """Returns when the next readings are due, on the monotonic clock."""
        return list(self._due_ms.values())

    async def read(self, terms: owner.Terms) -> None:
        """Updates the host load, heat, time zone and idle time, as far as the terms need them."""
        if terms != self._terms:
            self._terms, self._due_ms = terms, {}
        now_ms, host = self._clock.monotonic_ms(), self._conditions.host
        report = host.latest if host else None
        self.host_load = owner.host_load(self.host_load, report.busy_percent if report else None, now_ms=now_ms)
        if terms.when_hot == "pause" and self._is_due("heat"):
            margin_c = await asyncio.to_thread(self._conditions.heat_margin)
            self._hot_at_ms = owner.hot_at_ms(self._hot_at_ms, margin_c, now_ms=now_ms)
            is_cold = not self.is_hot and (margin_c is None or margin_c > _COLD_MARGIN_C)
            self._due_ms["heat"] = now_ms + (_SLOW_INTERVAL_MS if is_cold else _HEAT_INTERVAL_MS)
        self.zone, self.is_zone_known = terms_file.zone_of(terms) or (report.zone if report else None), True
        if self.zone is None and terms.windows and self._conditions.is_phone:
            if self._is_due("zone"):
                found = await asyncio.to_thread(android.time_zone, self._conditions.system)
                self._phone_zone, self._due_ms["zone"] = found or self._phone_zone, now_ms + _SLOW_INTERVAL_MS
            self.zone, self.is_zone_known = self._phone_zone, self._phone_zone is not None or "TZ" in os.environ
        if host is not None:
            self.idle_ms = None if report is None or report.idle_seconds is None else report.idle_seconds * 1000
        elif not terms.idle_ms:
            self.close()
        elif self._is_due("idle"):
            self.idle_ms = await asyncio.to_thread(
                self._screen_idle_ms if self._conditions.is_phone else self._session_idle_ms
            )
            # While the owner is here, nothing can change before the rest of the time has passed.
            left_ms = _SLOW_INTERVAL_MS if self.idle_ms is None else max(0, terms.idle_ms - self.idle_ms)
            wait_ms = max(_IDLE_INTERVAL_MS, min(int(left_ms), _SLOW_INTERVAL_MS))
            self._due_ms["idle"] = self._clock.monotonic_ms() + wait_ms

    def close(self) -> None:
        """Closes the idle-time reader, and forgets since when the screen has been off."""
        if self._idle_time is not None:
            self._idle_time.close()
        self._idle_time = self._screen_off_since_ms = None

    def _is_due(self, name: str) -> bool:
        return self._clock.monotonic_ms() >= self._due_ms.get(name, 0)

    def _screen_idle_ms(self) -> float | None:
        """Returns for how long the phone's screen has been off: 0 if it is on, None if unknown."""
        is_on, now_ms = android.is_screen_on(self._conditions.system), self._clock.monotonic_ms()
        if is_on is None or is_on:
            self._screen_off_since_ms = None
            return 0 if is_on else None
        if self._screen_off_since_ms is None:
            self._screen_off_since_ms = now_ms
        return now_ms - self._screen_off_since_ms

    def _session_idle_ms(self) -> float | None:
        """Returns for how long the computer has been unused, or None in a guest or if that is unknown."""
        from cloudless.host.idle_time import IdleTime  # most owners set no idle time
        from cloudless.host.logins import Logins

        if self._conditions.is_guest:
            return None  # its own sessions say nothing of who uses the host
        if self._idle_time is None:
            self._idle_time = IdleTime(Logins(self._conditions.system.root, host_network.as_user), self._clock)
        return self._idle_time.idle_ms()
