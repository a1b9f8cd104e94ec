"""Parses a past time in everyday words, such as `yesterday 18:00`, `monday 6pm` or `3 days ago`."""

import re
from datetime import datetime, time, timedelta
from typing import Final

_WEEKDAYS: Final = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
_UNITS: Final = ("seconds", "minutes", "hours", "days", "weeks")
_AGO: Final = re.compile(r"(\d{1,6}|an?) ?([a-z]+?)s? ago", re.ASCII)
_DAY_AND_TIME: Final = re.compile(
    r"(?:(?:last )?(?P<day>[a-z]+|\d{4}-\d\d-\d\d)(?:,? (?:at )?|$))?"
    r"(?:(?P<hour>\d\d?)(?=:| ?[ap]m)(?::(?P<minute>\d\d)(?::(?P<second>\d\d))?)? ?(?P<half>[ap]m)?)?",
    re.ASCII,
)


def parse(text: str, now: datetime) -> datetime | None:
    """Returns the time that the text means. Returns None for any other form. Both times are local, and have no zone. A
    day without a time means its start, and a time or a weekday alone means the last one. Raises ValueError."""
    text = " ".join(text.lower().split())
    if text == "now":
        return now
    if found := _AGO.fullmatch(text):
        unit = next((name for name in _UNITS if name.startswith(found[2])), None)
        count = int(found[1]) if found[1].isdigit() else 1
        # With a zone, because an hour may be skipped or repeated in between.
        return now.astimezone() - timedelta(**{unit: count}) if unit else None
    if not text or not (found := _DAY_AND_TIME.fullmatch(text)):
        return None
    day, hour = found["day"] or "", int(found["hour"] or 0)
    if found["half"]:
        if not 1 <= hour <= 12:
            return None
        hour = hour % 12 + (12 if found["half"] == "pm" else 0)
    today = datetime.combine(now, time(hour, int(found["minute"] or 0), int(found["second"] or 0)))
    if day in ("today", "yesterday"):
        return today - timedelta(days=1 if day == "yesterday" else 0)
    if day[:1].isdigit():
        return datetime.combine(datetime.fromisoformat(day), today.time())
    for back in range(1 if text.startswith("last ") else 0, 8):
        moment = today - timedelta(days=back)
        if moment <= now and day in ("", _WEEKDAYS[moment.weekday()], _WEEKDAYS[moment.weekday()][:3]):
            return moment
    return None
