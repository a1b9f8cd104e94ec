"""Reads how close the device is to being too hot (Documentation/ABI/testing/sysfs-class-thermal)."""

from collections.abc import Iterator
from typing import Final

from cloudless.agent.device import power
from cloudless.agent.device.system import System

BATTERY_MAX_C: Final = 42.0  # lithium cells age fast above this, and most chargers stop at 45
_CHIP_MAX_C: Final = 95.0
_BELOW_CRITICAL_C: Final = 10.0
_PLAUSIBLE_C: Final = range(55, 130)  # firmware also has trip points that are unset, or that only switch a sensor on
_ZONES: Final = "/sys/class/thermal"


def margin(system: System, reported: power.Power) -> float | None:
    """Returns the fewest degrees Celsius that any sensor has left to its limit, or None without a sensor."""
    cells = [tenths / 10 for path in power.batteries(system) if (tenths := system.number(f"{path}/temp")) is not None]
    cells += [] if reported.battery_celsius is None else [reported.battery_celsius]
    return min((*(BATTERY_MAX_C - celsius for celsius in cells), *_zones(system)), default=None)


def _zones(system: System) -> Iterator[float]:
    """Yields the degrees Celsius that each thermal zone has left to its lowest limit."""
    for zone in (f"{_ZONES}/{name}" for name in system.names(_ZONES) if name.startswith("thermal_zone")):
        limits = [_CHIP_MAX_C] if system.read(f"{zone}/type") == "x86_pkg_temp" else []
        for name in (
            entry for entry in system.names(zone) if entry.startswith("trip_point_") and entry.endswith("_type")
        ):
            kind, at = system.read(f"{zone}/{name}"), system.number(f"{zone}/{name.removesuffix('type')}temp") or 0
            if kind in ("passive", "hot", "critical") and at // 1000 in _PLAUSIBLE_C:
                limits.append(at / 1000 - (_BELOW_CRITICAL_C if kind == "critical" else 0))
        if limits and (now := system.number(f"{zone}/temp")) is not None and now < _PLAUSIBLE_C.stop * 1000:
            yield min(limits) - now / 1000
