"""Defines the oldest release whose programs work beside this one. Stored data of every release opens.

An older coordinator must be upgraded to that release first. An older agent keeps the replicas that it runs, gets no new
work, and can be upgraded directly.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, Protocol

from cloudless import __version__
from cloudless.errors import FailedPrecondition

OLDEST_RELEASE: Final = "0.4"
OLDEST_SCHEMA: Final = 19  # its log schema
RELEASE_SKIPPED: Final = "ReleaseSkipped"


class Member(Protocol):
    """Describes a coordinator's record, in the state or in the API."""

    @property
    def id(self) -> str: ...
    @property
    def version(self) -> str: ...
    @property
    def schema(self) -> int: ...
    @property
    def removed(self) -> bool: ...


def refuse_outdated_coordinators(members: Iterable[Member]) -> None:
    """Raises FailedPrecondition (ReleaseSkipped) unless every coordinator has kept at least the oldest release."""
    for member in members:
        if not member.removed and 0 < member.schema < OLDEST_SCHEMA:
            raise release_skipped(f"coordinator {member.id}", member.version)


def is_outdated(version: str) -> bool:
    """Returns whether a version such as `0.3.0+3f2a9c1d` is before the oldest release; False if it is unknown."""
    own = _major_and_minor(version)
    return bool(own) and own < _major_and_minor(OLDEST_RELEASE)


def is_after_oldest(version: str) -> bool:
    """Returns whether a version is of a later release than the oldest, so that an outdated fabric cannot take it."""
    return _major_and_minor(version) > _major_and_minor(OLDEST_RELEASE)


def release_skipped(coordinator: str, version: str) -> FailedPrecondition:
    """Returns the error for a coordinator that is too old to work with this release, or to be replaced by it."""
    return FailedPrecondition(
        f"{coordinator} runs version {version or 'unknown'}, and must pass through {OLDEST_RELEASE} before "
        f"{__version__}",
        reason=RELEASE_SKIPPED,
        remedy=f"upgrade every coordinator to {OLDEST_RELEASE} first, with the cloudlessctl of that release; "
        "see docs/upgrades.md",
    )


def _major_and_minor(version: str) -> tuple[int, ...]:
    major, _, rest = version.partition(".")
    try:
        return int(major), int(rest.partition(".")[0])
    except ValueError:
        return ()
