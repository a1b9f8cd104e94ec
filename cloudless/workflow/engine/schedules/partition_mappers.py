"""Maps the partition key of a written dataset to the keys of the runs that it starts, as Airflow's mappers do."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from typing import Annotated, Final, Literal

import msgspec

from cloudless.core.syntax import cron

KEY_CHARS_MAX: Final = 250
KEYS_MAX: Final = 1000  # of one write, and that one key maps to
_MAPPERS_MAX: Final = 10
_ISO: Final = "%Y-%m-%dT%H:%M:%S"
_FORMATS: Final = {
    "minute": _ISO,
    "hour": "%Y-%m-%dT%H",
    "day": "%Y-%m-%d",
    "week": "%Y-%m-%d (W%V)",
    "month": "%Y-%m",
    "quarter": "%Y-Q{quarter}",
    "year": "%Y",
}
_UNITS: Final = {"hour": "minute", "day": "hour", "week": "day", "month": "day", "quarter": "month", "year": "month"}
_MONTHS: Final = {"month": 1, "quarter": 3, "year": 12}

Period = Literal["", "hour", "day", "week", "month", "quarter", "year"]
Key = Annotated[str, msgspec.Meta(min_length=1, max_length=KEY_CHARS_MAX)]
Window = Period | tuple[Key, ...]
# Only directives that do not depend on the coordinator's time zone.
Format = Annotated[str, msgspec.Meta(max_length=64, pattern=r"^([^%]|%-?[aAbBdfFGHIjmMpSTuUVwWyYz%])*$")]


class Mapper(msgspec.Struct, frozen=True, rename="camel", forbid_unknown_fields=True):
    """Describes a mapping of keys. It is a stored format; see docs/pipelines.md. Without fields, a key stays as it
    is."""

    allowed: tuple[Key, ...] | None = None
    key: Key = ""
    chain: tuple[Mapper, ...] = ()
    parts: tuple[Mapper, ...] = ()
    delimiter: Key = "|"
    start_of: Period = ""
    time_zone: str = "UTC"
    input_format: Format = _ISO
    format: Format = ""
    fan_out: Window = ""
    fan_out_format: Format = ""
    wait_for: Window = ""
    minimum: int = 0
    backward: bool = False
    max_keys: Annotated[int, msgspec.Meta(ge=1, le=KEYS_MAX)] = KEYS_MAX

    def __post_init__(self) -> None:
        """Validates the time zone, the combination of fields and the nesting, and raises if invalid."""
        cron.zone_of(self.time_zone)
        if sum(map(bool, (self.key, self.chain, self.parts, self.start_of))) > 1:
            raise ValueError("key, chain, parts and startOf are mutually exclusive")
        if not self.start_of and any(window in _UNITS for window in (self.fan_out, self.wait_for)):
            raise ValueError("a period in fanOut or waitFor needs startOf")
        if self.size() > _MAPPERS_MAX:
            raise ValueError(f"more than {_MAPPERS_MAX} mappers are nested")

    def size(self) -> int:
        return 1 + sum(mapper.size() for mapper in (*self.chain, *self.parts))

    def is_complete(self, arrived: Collection[str], window: frozenset[str]) -> bool:
        """Returns whether enough of the window's keys have arrived."""
        needed = self.minimum if self.minimum > 0 else len(window) + self.minimum
        return len(window.intersection(arrived)) >= needed


@lru_cache(256)
def parse(text: str) -> Mapper:
    """Parses a mapper from JSON. Raises msgspec.ValidationError."""
    return msgspec.json.decode(text, type=Mapper)


def apply(mapper: Mapper, key: str) -> tuple[list[str], frozenset[str]]:
    """Maps a written key. Returns the keys of the runs, and the written keys that each waits for. Raises ValueError."""
    try:
        keys = list(dict.fromkeys(_mapped(mapper, key)))
        if isinstance(mapper.wait_for, tuple) or not mapper.wait_for:
            window = frozenset(mapper.wait_for)
        else:
            times = _members(mapper, key, mapper.wait_for)
            window = frozenset(_local(mapper, time).strftime(mapper.input_format) for time in times)
    except (OverflowError, re.error) as error:  # a year out of range; a directive that a format repeats
        raise ValueError(str(error)) from None
    if len(keys) > mapper.max_keys:
        raise ValueError(f"it maps to {len(keys)} keys, and the limit is {mapper.max_keys}")
    if not all(0 < len(mapped) <= KEY_CHARS_MAX for mapped in keys):
        raise ValueError(f"it maps to a key that is empty or longer than {KEY_CHARS_MAX} characters")
    if mapper.minimum > len(window):
        raise ValueError(f"the minimum is {mapper.minimum}, but only {len(window)} keys are awaited")
    return keys, window


def _mapped(mapper: Mapper, key: str) -> list[str]:
    """Returns the keys to which the mapper maps a key; raises ValueError if it is not allowed."""
    if mapper.allowed is not None and key not in mapper.allowed:
        raise ValueError(f"{key!r} is not an allowed key")
    keys = [
        _joined(mapper, key) if mapper.parts else _period_key(mapper, key) if mapper.start_of else mapper.key or key
    ]
    for link in mapper.chain:
        sources, keys = keys, []
        for source in sources:
            keys += _mapped(link, source)
            if len(keys) > KEYS_MAX:
                raise ValueError(f"it maps to more than {KEYS_MAX} keys")
    if isinstance(mapper.fan_out, tuple) or not mapper.fan_out:
        if mapper.fan_out and len(keys) > 1:
            raise ValueError("fanOut follows a chain that gives several keys")
        return list(mapper.fan_out) or keys
    form = mapper.fan_out_format or _FORMATS[_UNITS[mapper.fan_out]]
    return [_text(time, form) for time in _members(mapper, key, mapper.fan_out)]


def _joined(mapper: Mapper, key: str) -> str:
    """Splits a key at the delimiter, maps each part with its own mapper, and joins the results."""
    if len(parts := key.split(mapper.delimiter)) != len(mapper.parts):
        raise ValueError(f"it has {len(parts)} parts instead of {len(mapper.parts)}")
    mapped = [found for keys in map(_mapped, mapper.parts, parts) for found in keys]
    if len(mapped) != len(parts):
        raise ValueError("one of its parts maps to several keys")
    return mapper.delimiter.join(mapped)


def _text(time: datetime, form: str) -> str:
    """Formats a time with `strftime`, and also fills in `{quarter}`."""
    return time.strftime(form.replace("{quarter}", str((time.month + 2) // 3)))


def _period_key(mapper: Mapper, key: str) -> str:
    return _text(_period_start(mapper, key), mapper.format or _FORMATS[mapper.start_of])


def _local(mapper: Mapper, time: datetime) -> datetime:
    """Converts a time to the mapper's zone. A local time that is repeated or skipped means the later instant."""
    zone = cron.zone_of(mapper.time_zone)
    if time.tzinfo is None:
        time = max(time.replace(tzinfo=zone, fold=fold).astimezone(UTC) for fold in (0, 1))
    return time.astimezone(zone)


def _period_start(mapper: Mapper, key: str) -> datetime:
    """Parses the key as a time, and returns the start of its period in the mapper's time zone."""
    written = datetime.strptime(key, mapper.input_format)  # noqa: DTZ007
    time = _local(mapper, written).replace(minute=0, second=0, microsecond=0)
    if months := _MONTHS.get(mapper.start_of):
        return time.replace(month=time.month - (time.month - 1) % months, day=1, hour=0)
    if mapper.start_of == "week":
        time -= timedelta(days=time.weekday())
    return time if mapper.start_of == "hour" else time.replace(hour=0)


def _members(mapper: Mapper, key: str, period: str) -> Iterator[datetime]:
    """Yields the local times in the period that begins with the key's own, or with `backward` ends there."""
    time, unit = _period_start(mapper, key).replace(tzinfo=None), _UNITS[period]
    if period in _MONTHS and time.day != 1:
        raise ValueError(f"a {period} cannot begin on {time.date()}")
    end = _shifted(time, unit if mapper.backward else period, 1)
    if mapper.backward:
        time = _shifted(_shifted(time, period, -1), unit, 1)
    while time < end:
        yield time
        time = _shifted(time, unit, 1)


def _shifted(time: datetime, unit: str, count: int) -> datetime:
    """Returns the time moved by `count` units, using calendar months for months and longer units."""
    if unit not in _MONTHS:
        return time + timedelta(**{f"{unit}s": count})
    years, month = divmod(time.month - 1 + count * _MONTHS[unit], 12)
    return time.replace(year=time.year + years, month=month + 1)
