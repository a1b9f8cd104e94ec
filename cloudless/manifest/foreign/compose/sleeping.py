"""Converts `x-cloudless.sleepAfter` to the annotation of a workload."""

from __future__ import annotations

from cloudless.core.sleep import AFTER_REMEDY, SLEEP_AFTER, parse_after_ms
from cloudless.manifest.foreign.compose.origins import At
from cloudless.manifest.foreign.compose.values import set_entry
from cloudless.manifest.foreign.reading import Reader, Writer


def sleep_after(own: Reader) -> tuple[str, At] | None:
    """Returns the `sleepAfter` of a project's or a service's `x-cloudless` with its position, or None."""
    if "sleepAfter" not in own:
        return None
    text = own.word("sleepAfter")
    if text != "never" and not parse_after_ms(text):
        own.refuse("sleepAfter", f"{text[:60]!r} is not a valid time", f"{AFTER_REMEDY}, or never")
    return text, own.place("sleepAfter")


def annotate(workload: Writer, setting: tuple[str, At] | None) -> None:
    """Sets the workload's sleep annotation, if the setting is a duration other than zero."""
    if setting is not None and parse_after_ms(setting[0]):
        set_entry(workload, "metadata.annotations", SLEEP_AFTER, *setting)
