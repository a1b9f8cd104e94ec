"""Judges a change by its result: a finding is a property that holds before the change, and not after it."""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable, Iterable, Iterator
from dataclasses import replace
from typing import NamedTuple, TypeAlias

from cloudless.changes.change import Change, Key, Stored
from cloudless.changes.finding import Finding


class Breach(NamedTuple):
    """Describes a place where a property does not hold. `identity` is the same in every state with this breach."""

    identity: Hashable
    finding: Finding


# A property reads one state, and yields its breaches that involve these resources. Some of them may not exist.
Property: TypeAlias = Callable[[Stored, Collection[Key]], Iterable[Breach]]


def broken(change: Change, holds: Property, around: Collection[Key] | None = None) -> Iterator[Finding]:
    """Yields a finding for each breach that the result has, and the state before has not. `around` replaces the
    written keys, if fewer of them matter or the result does not show their former neighbours."""
    around = change.written if around is None else around
    found = dict(holds(change.result, around))
    known = {breach.identity for breach in holds(change.before, around)} if found else set()
    yield from (replace(finding, breaks_property=True) for identity, finding in found.items() if identity not in known)
