"""Defines the engine records of this package: their names and their data, which is a stored format.

    workflow/NAME/FIRST_UID/KIND/ITEM   belongs to a workflow; the kinds are below
    message/NUMBER, payload/NUMBER      a buffered message, and its payload as canonical JSON
    pool/NAME                           the number of a pool's slots
    receipt/DIGEST                      the answer to a publication, for its repeats

Add fields with defaults. Any other change needs a new FORMAT, which each structured record begins with.
"""

from enum import StrEnum
from typing import Annotated, Final, NamedTuple

import msgspec

from cloudless.coordinator.core.state import State
from cloudless.coordinator.workflows.core.records import EngineRecord, WorkflowVersion, record_name
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.core.since import Since
from cloudless.workflow.engine.model.graph import Stored

FORMAT: Final = "1"

# Kinds of a workflow's records, with item and data.
SCHEDULE: Final = "schedule"  # ScheduleState
TIMERS: Final = "timers"  # TimerStates
QUEUE: Final = "queue"  # the id of the run that was released last
BACKFILLS: Final = "backfills"  # the id of the last backfill
BACKFILL: Final = "backfill"  # by id: Backfill
FAILURES: Final = "failures"  # the number of runs in a row that have failed
GRANTED: Final = "granted"  # the id of the last run in which a step with `maxActive` began an attempt
KEY: Final = "key"  # by correlation key: the id of the unfinished run that a message started
DUE: Final = "due"  # by run id: the time at which it will be overdue
OVERDUE: Final = "overdue"  # by run id: the time at which it became so
WRITE: Final = "write"  # by dataset: Write
FAILURE: Final = "failure"  # by dataset: Write, until a later one succeeds
CHANGE: Final = "change"  # by dataset: the id of the last run in which a whole step has written it
CONSUMED: Final = "consumed"  # Consumed
OUTBOX: Final = "outbox"  # by run, history record and dataset: Outbox
INCOMPLETE: Final = "incomplete"  # by partition key: Partition
READY: Final = "ready"  # the same, until its run starts
WATCHED: Final = "watched"  # by dataset: since when it has a freshness limit
STALE: Final = "stale"  # by dataset: since when it is stale

MESSAGE: Final = "message/"
PAYLOAD: Final = "payload/"
POOL: Final = "pool/"
RECEIPT: Final = "receipt/"


class ScheduleState(Stored, frozen=True):
    timing: str = ""  # the expression and the zone that `until_ms` is for; empty: no schedule runs
    until_ms: int = 0  # due times up to this one are decided
    last_due_ms: int = 0
    waiting: tuple[int, ...] = ()  # decided due times whose runs have not started, oldest first
    skipped: int = 0
    skip_reason: str = ""
    paused_by: str = ""  # empty: it is not paused
    resumed_ms: int = 0


class TimerState(Stored, frozen=True):
    since_ms: int
    due_ms: int | None  # None: never again
    fired: int = 0


class TimerStates(Stored, frozen=True):
    timers: dict[str, TimerState] = {}


class BackfillState(StrEnum):
    RUNNING = "Running"
    COMPLETED = "Completed"
    CANCELLED = "Cancelled"
    FAILED = "Failed"


class Reprocess(StrEnum):
    NONE = "none"
    FAILED = "failed"
    ALL = "all"


class Backfill(Stored, frozen=True):
    """Holds a backfill, with the schedule that it began with. `next_ms` is its cursor; 0 means that every due time is
    decided."""

    id: int
    cron: str
    time_zone: str
    from_ms: int
    to_ms: int
    next_ms: int
    total: int
    reprocess: Reprocess = Reprocess.NONE
    max_active_runs: int = 1
    input: str = "null"
    actor: str = ""
    request: str = ""  # identifies the request that created it
    created_ms: int = 0
    state: BackfillState = BackfillState.RUNNING
    active: tuple[int, ...] = ()
    started: int = 0
    skipped: int = 0
    failed: int = 0
    message: str = ""
    every_ms: Annotated[int, Since(17)] = 0  # instead of `cron`
    timetable: Annotated[str, Since(18)] = ""
    window_ms: Annotated[int, Since(18)] = 0
    first_ms: Annotated[int, Since(18)] = 0  # with a timetable, whose range is one of logical dates: its due times
    last_ms: Annotated[int, Since(18)] = 0


class Consumed(Stored, frozen=True):
    revisions: Annotated[
        dict[str, int], Since(17)
    ] = {}  # by dataset: changes up to this log index start no further run
    started_ms: Annotated[int, Since(17)] = 0


class Outbox(Stored, frozen=True):
    """Holds written partitions. They go to the consumers in the order of their names; the last three fields are a
    cursor."""

    dataset: Annotated[str, Since(17)] = ""
    keys: Annotated[tuple[tuple[str, str], ...], Since(17)] = ()  # each with its time, which may be empty
    consumer: Annotated[str, Since(17)] = ""
    key: Annotated[int, Since(17)] = 0
    target: Annotated[int, Since(17)] = 0  # among the keys that `key` maps to


class Partition(Stored, frozen=True):
    sources: Annotated[dict[str, tuple[str, ...]], Since(17)] = {}  # by dataset: the written keys that map to it
    complete: Annotated[tuple[str, ...], Since(17)] = ()  # the datasets that have enough of them
    time: Annotated[str, Since(17)] = ""


class Write(Stored, frozen=True):
    step: str
    run: int
    time_ms: int
    date_ms: int
    passed: tuple[str, ...] = ()
    warned: tuple[str, ...] = ()
    failed: tuple[str, ...] = ()


class Broadcast(Stored, frozen=True):
    """Records how far a signal has come. It goes through runs, and through the tokens of each, in the order of their
    ids."""

    sent_ms: int
    sender: tuple[int, int] = (0, 0)  # the run that threw it, and its last id at that moment
    run: int = 0
    token: int = 0
    last_token: int = 0  # a later token of `run` may be a result of this signal


class Envelope(Stored, frozen=True):
    """Holds a message without its payload."""

    name: str
    key: str
    expires_ms: int
    actor: str = ""
    traceparent: str = ""
    position: tuple[int, int] = (0, 0)  # orders the messages of one log entry
    taken: tuple[str, ...] = ()  # the workflows that have received it
    starts: tuple[str, ...] = ()  # the workflows that it may still start
    broadcast: Annotated[Broadcast | None, Since(17)] = None
    # The workflows whose refusal was reported. The message is offered to them again and again.
    refused: Annotated[tuple[str, ...], Since(18)] = ()


class Receiver(Stored, frozen=True):
    workflow: str
    run: int
    started: bool = False


class Receipt(Stored, frozen=True):
    number: int
    expires_ms: int
    request: str = ""
    receivers: tuple[Receiver, ...] = ()
    buffered: bool = False


class Name(NamedTuple):
    """Holds the parts of `record_name`."""

    workflow: str
    first_uid: int
    kind: str
    item: str


def parse(name: str) -> Name | None:
    """Splits a record's name into its parts, or returns None if it does not begin with `workflow/`."""
    if not name.startswith("workflow/"):
        return None
    _, workflow, first_uid, kind, item = name.split("/", 4)
    return Name(workflow, int(first_uid), kind, item)


def encode(value: Stored) -> str:
    """Returns the value as deterministic JSON after one character that names the format."""
    return FORMAT + msgspec.json.encode(value, order="deterministic").decode()


def decode[S: Stored](data: str, type_: type[S]) -> S:
    if data[:1] != FORMAT:
        raise ValueError("an engine record has a format that this version does not know")
    return msgspec.json.decode(data[1:], type=type_)


def data_of(state: State, current: WorkflowVersion, kind: str, item: str = "") -> str:
    """Returns the encoded data of the workflow's record, or "" if there is no such record."""
    found = state.table(EngineRecord).get((current.namespace, record_name(current, kind, item)))
    return "" if found is None else found.data


class Records:
    """Reads and writes one workflow's records in a transaction, which is applied only if those that it read are
    unchanged."""

    def __init__(self, transaction: Transaction, current: WorkflowVersion) -> None:
        self._transaction, self._current = transaction, current

    def text(self, kind: str, item: str = "") -> str:
        return self._transaction.record(self._current.namespace, record_name(self._current, kind, item))

    def get[S: Stored](self, type_: type[S], kind: str, item: str = "") -> S | None:
        data = self.text(kind, item)
        return decode(data, type_) if data else None

    def put(self, kind: str, item: str, value: Stored | int | None) -> None:
        """Writes a record; None removes it."""
        data = "" if value is None else encode(value) if isinstance(value, Stored) else str(value)
        self._transaction.put_record(self._current.namespace, record_name(self._current, kind, item), data)
