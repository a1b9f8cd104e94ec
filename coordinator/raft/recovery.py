"""Builds the core's initial state from this member's disk."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

import structlog

from cloudless.coordinator.engine.interface import EngineDependencies
from cloudless.coordinator.engine.storage import Storage
from cloudless.coordinator.raft.core.model import (
    CONFIGURATION,
    Configuration,
    LogShape,
    Member,
    State,
    Timing,
    decode_configuration,
    encode_configuration,
)
from cloudless.coordinator.raft.core.start import initial
from cloudless.coordinator.raft.options import RaftOptions
from cloudless.coordinator.wal.record import HardState, LogEntry
from cloudless.coordinator.wal.segment import REMEDY
from cloudless.errors import Corrupt, FailedPrecondition

log = structlog.get_logger(__name__)

DEFER_MS: Final = 10.0  # see `core.sending`; longer delays gave no further gain


def recover(parts: EngineDependencies, storage: Storage, internal: Sequence[LogEntry], options: RaftOptions) -> State:
    """Returns the core's initial state; `internal` has the engine's own entries in the log. Durably bootstraps a
    cluster if there is none yet and the options ask for it. Raises Corrupt, DiskFull, FailedPrecondition
    (MemberRemoved, NotEmpty)."""
    start = storage.start
    configurations = _configurations(storage, internal)
    if not configurations:
        configurations = _first(parts, storage, options)
    wal = storage.wal
    state = initial(
        parts.member,
        hard_state=wal.hard_state,
        log=LogShape(wal.base_index, wal.base_term, wal.last_index, wal.term_runs()),
        configurations=configurations,
        snapshot_index=start.index if start else 0,
        snapshot_term=start.term if start else 0,
        timing=Timing(
            heartbeat_ms=parts.config.raft.heartbeat_ms, election_ms=parts.config.raft.election_ms, defer_ms=DEFER_MS
        ),
        now_ms=parts.clock.monotonic_ms(),
        jitter=parts.random_bits(32) / 2**32,
    )
    if start is not None and parts.member in state.configuration_at(start.index).removed:
        raise removed(parts.member)
    if state.voters == (parts.member,):
        # A sole voter is its own quorum, so its whole log is committed.
        state = replace(state, commit_index=state.log.last_index, verified_index=state.log.last_index)
    return state


def removed(member: str) -> FailedPrecondition:
    """Returns the error for a coordinator that was removed from the cluster."""
    return FailedPrecondition(
        f"coordinator {member} was removed from the cluster",
        reason="MemberRemoved",
        remedy="add it again under a new id with `cloudlessctl cluster add`",
    )


def _configurations(storage: Storage, internal: Sequence[LogEntry]) -> list[Configuration]:
    """Returns the snapshot's configuration, followed by the log's later configurations."""
    start = storage.start
    known: list[Configuration] = []
    try:
        if start is not None and start.configuration:
            known.append(decode_configuration(start.configuration, index=start.index))
        behind = start.index if known and start is not None else 0
        known += [
            decode_configuration(entry.data, index=entry.index)
            for entry in internal
            if entry.data.startswith(CONFIGURATION) and entry.index > behind
        ]
    except ValueError as error:
        raise Corrupt(f"the log holds {error}", remedy=REMEDY) from None
    return known


def _first(parts: EngineDependencies, storage: Storage, options: RaftOptions) -> list[Configuration]:
    """Writes and returns a new cluster's first configuration, or returns none for a joining member. Raises NotEmpty."""
    wal = storage.wal
    if not options.bootstrap:
        # A log replicated from a leader may not have reached the first configuration yet. The current term then comes
        # from that leader, and exceeds every entry's term. If this member wrote the log itself, it voted for itself in
        # the last term.
        received = wal.hard_state.term > wal.last_term and wal.hard_state.vote != parts.member
        if wal.last_index and not received:
            raise FailedPrecondition(
                f"coordinator {parts.member} cannot join: its data directory already contains a log",
                reason="NotEmpty",
                remedy="join with an empty data directory, or start this coordinator without a join token",
            )
        return []
    index, term = wal.last_index + 1, max(wal.hard_state.term, wal.last_term, 1)
    member = Member(parts.member, options.address)
    first = Configuration(options.cluster_id, (member,), (), index)
    entry = LogEntry(index, term, encode_configuration(first))
    wal.append([entry], hard_state=HardState(term, parts.member))
    log.info(
        "raft.cluster_begun", cluster=options.cluster_id, member=parts.member, address=options.address, index=index
    )
    return [first]
