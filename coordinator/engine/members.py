"""Reads the other members of a data directory's cluster, for an engine that has no membership of its own.

The Raft engine stores its configuration in snapshots and in its own entries (`raft.core.model.encode_configuration`).
This module reads only the ids.
"""

import json
from collections.abc import Iterable, Sequence
from typing import Final

from cloudless.coordinator.wal.record import LogEntry
from cloudless.coordinator.wal.segment import REMEDY
from cloudless.coordinator.wal.snapshots import StoredSnapshot
from cloudless.errors import Corrupt, InvalidArgument

CONFIGURATION: Final = b"\x00c"


def other_members(own_id: str, start: StoredSnapshot | None, internal: Sequence[LogEntry]) -> tuple[str, ...]:
    """Returns the other members' ids, from the newest configuration in the snapshot or the log. Raises Corrupt."""
    newest, behind = (start.configuration, start.index) if start is not None and start.configuration else (b"", 0)
    for entry in internal:
        if entry.index > behind and entry.data.startswith(CONFIGURATION):
            newest = entry.data
    if not newest:
        return ()
    try:
        members = [str(member_id) for member_id, *_ in json.loads(newest.removeprefix(CONFIGURATION))["members"]]
    except (ValueError, KeyError, TypeError) as error:
        raise Corrupt(f"the log contains an unreadable member configuration: {error}", remedy=REMEDY) from None
    return tuple(member for member in members if member != own_id)


def one_of_several(others: Iterable[str]) -> InvalidArgument:
    """Returns the single-member engine's error for a data directory from a larger cluster with the members `others`."""
    named = f" (others: {', '.join(sorted(others))})" if others else ""
    return InvalidArgument(
        f"store.engine is single, but this is one of several coordinators{named}",
        reason="WrongEngine",
        remedy="set store.engine to raft, or remove the other coordinators first",
    )
