"""Finds the files in which a volume differs from its source, and settles them as the user decides.

Every function takes the path of `data`, blocks, and raises OSError or BadArchive.
"""

import os
import time
from collections.abc import Collection
from itertools import islice
from pathlib import Path
from typing import Final

from cloudless.agent.volumes import copy_from
from cloudless.agent.volumes.copy_from import LEFT, NEWEST, WITHHELD
from cloudless.archive.tarstream import BadArchive
from cloudless.host.files import opened
from cloudless.resources.volume.differences import REPORTED_MAX

# The files whose new versions were not copied, and those that have left the source.
type Differences = tuple[tuple[str, ...], tuple[str, ...]]

_NONE: Final[Differences] = ((), ())
_RECHECK_S: Final = 3.0  # a user may settle a difference by hand, as with `cp`
_RECHECK_SHARE: Final = 0.01  # of the time, at most


class DifferenceWatch:
    """Reads a volume's files only if its ledger has changed, or has differences."""

    def __init__(self) -> None:
        self._seen: dict[Path, tuple[tuple[int, int], float, Differences]] = {}  # the ledger's version, the next check

    def of(self, data: Path) -> Differences:
        """Returns the volume's differences, from the cache unless a check is due. Raises nothing: the volume's health
        is reported separately."""
        version, due_s, found = self._seen.get(data, ((0, 0), 0.0, _NONE))
        try:
            status, began_s = (data.parent / copy_from.LEDGER).stat(), time.monotonic()
            if version != (status.st_ino, status.st_mtime_ns) or (found != _NONE and began_s >= due_s):
                found = current(data)
                due_s = began_s + max(_RECHECK_S, (time.monotonic() - began_s) / _RECHECK_SHARE)
                self._seen[data] = (status.st_ino, status.st_mtime_ns), due_s, found
        except FileNotFoundError:
            self._seen.pop(data, None)
            return _NONE
        except OSError, ValueError, BadArchive:
            pass
        return found


def current(data: Path) -> Differences:
    """Returns the files whose new versions were not copied, and those that have left the source and stay."""
    with opened(data, os.O_DIRECTORY) as root:
        ledger = copy_from.read_ledger(data)
        if copy_from.note_copied_by_hand(root, ledger):  # the app may change the file again
            with copy_from.editing(data) as (_, ledger):
                pass
        absent = ledger.get(LEFT, {}).keys() - ledger.get(WITHHELD, {}).keys()
        left = (name for name in sorted(absent) if copy_from.stored(root, name) is not None)
        return tuple(sorted(ledger.get(WITHHELD, ()))[:REPORTED_MAX]), tuple(islice(left, REPORTED_MAX))


def record(data: Path, *, kept: Collection[str], left: Collection[str]) -> list[str]:
    """Stores the differences that remain after a mirror, in place of earlier ones. Returns the new ones of `left`."""
    with copy_from.editing(data) as (root, ledger):
        ledger[WITHHELD] = {name: digest for name, digest in ledger[WITHHELD].items() if name in kept}
        new = [name for name in left if name not in ledger[LEFT] and copy_from.stored(root, name) is not None]
        forgotten = ledger[LEFT].keys() - ledger[NEWEST].keys()  # the client does not know these
        ledger[LEFT] = dict.fromkeys(sorted(forgotten | (ledger[NEWEST].keys() & set(left))), "")
    return new


def use_volume(data: Path, names: Collection[str]) -> None:
    """Accepts the volume's version of these files; without any, of all."""
    with copy_from.editing(data) as (_, ledger):
        for name in [name for name in ledger[WITHHELD] if not names or name in names]:
            ledger[NEWEST][name] = ledger[WITHHELD].pop(name)
            ledger[LEFT].pop(name, None)
        for name in [name for name in ledger[LEFT] if not names or name in names]:
            copy_from.forget(ledger, name)


def use_source(data: Path, names: Collection[str]) -> list[str]:
    """Deletes those that have left the source, and lets the next copy replace the others as they are now. Returns the
    files that stay."""
    kept = []
    with copy_from.editing(data) as (root, ledger):
        for name in names:
            found = copy_from.stored(root, name)
            if name in ledger[WITHHELD]:
                ledger[NEWEST].pop(name, None)
                ledger[NEWEST] |= {name: min(found)} if found else {}
            elif name in ledger[LEFT]:
                if found is None or copy_from.move(None, "", root, name):
                    copy_from.forget(ledger, name)
                else:
                    kept.append(name)
    return kept
