"""Defines a volume's standby, and other copies filled from node to node. The classes mirror volume.proto."""

from __future__ import annotations

from collections.abc import Iterator
from enum import StrEnum
from typing import Annotated, Final

from cloudless.core.fields import quantity
from cloudless.core.quick import quick_frozen
from cloudless.core.rules.validation import validate_name
from cloudless.core.since import Since
from cloudless.core.violations import Violation
from cloudless.resources.volume.transfer import TaskProgress

INTERVAL_MS: Final = 60_000  # the default
_INTERVAL_MS_MIN: Final = 5_000
_INTERVAL_MS_MAX: Final = 86_400_000


@quick_frozen
class StandbyPolicy:
    """Keeps a current copy of the volume on another node."""

    node: str = ""
    interval_ms: int = quantity("duration", key="interval")


class SyncRound(StrEnum):
    CONSISTENT = "Consistent"  # of one moment, while the replicas run
    AHEAD = "Ahead"  # the advance copy of a move, which need not be consistent
    STOPPED = "Stopped"  # the last round of a move
    PROMOTION = "Promotion"  # without a source: the copy settles on its last whole round


@quick_frozen
class VolumeSync:
    """Holds the state of a copy that is filled from its volume's node in rounds. Its `fill` is the latest round."""

    standby_for: int = 0  # `created_at_ms` of the volume that it is a standby of; 0: only a move fills it
    round: SyncRound | None = None  # the kind of the latest round; None: there has been none
    source_uid: str = ""  # the copy that the latest round reads
    failures: int = 0  # consecutive failed rounds
    failure: str = ""  # of the last of them
    failed_on: str = ""  # the node that reported it
    synced_round: int = 0  # the log index at which its last whole round began; 0: it has none
    synced_at_ms: int = 0  # the time of that entry; it holds everything that was written before
    history: str = ""  # that of its volume in that round
    transferred_bytes: int = 0  # in that round
    pause_ms: int = 0  # for which that round froze the replicas


@quick_frozen
class StandbyStatus:
    """Describes the standby of a volume. Only `message` is stored; the rest is computed when read."""

    message: str = ""  # why it has no standby, or why that is not current; empty: nothing is wrong
    copy: str = ""  # the name of the standby's record; empty: there is none
    node_id: str = ""
    synced_at_ms: int = 0  # it holds everything that was written before this; 0: a failover cannot use it yet
    transferred_bytes: int = 0  # in its last round
    pause_ms: int = 0  # for which that round froze the replicas
    progress: TaskProgress | None = None  # of the present round
    by_default: Annotated[bool, Since(18)] = False  # the fabric's default protection asks for it, and not the spec
    current: Annotated[bool, Since(18)] = False  # the volume has not changed since `synced_at_ms`


def standby_violations(policy: StandbyPolicy) -> Iterator[Violation]:
    if policy.node:
        yield from validate_name(policy.node, "spec.standby.node")
    if policy.interval_ms and not _INTERVAL_MS_MIN <= policy.interval_ms <= _INTERVAL_MS_MAX:
        yield Violation("spec.standby.interval", "the duration is out of range", "use 5s to 24h")
