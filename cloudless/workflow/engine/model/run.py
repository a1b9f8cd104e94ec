"""Defines the state of a run, which is stored as text parts by key, so that a log entry has only the changed ones.

    run           the header
    tID, eID      a token, an effect
    ID/NAME       a value of token ID, as canonical JSON; the names are below

Like the graph, this is a stored format. Its version is `Header.format`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Annotated, Any, Final, TypeAlias

import msgspec

from cloudless.core.since import Since, members_since
from cloudless.workflow.engine.model.graph import Stored
from cloudless.workflow.engine.values import json_values

FORMAT: Final = 0  # the newest that this version reads
HEADER: Final = "run"
ROOT_TOKEN: Final = 1  # its values outlive it

# Names of values. Those with a colon are followed by the name of a variable, a node's id, or a position.
INPUT: Final = "input"  # of the run, or of a task
OUTPUT: Final = "output"
ITEMS: Final = "items"
CHECKPOINT: Final = "checkpoint"  # what a sensor's attempt has left for the next one
NOTE: Final = "note:"  # see `events.Note`
VARIABLE: Final = "v:"
ITEM_OUTPUT: Final = "o:"
STEP_STATE: Final = "d:"  # the text of a `StepState`, without quotes
STEP_OUTPUT: Final = "s:"
STEP_ERROR: Final = "x:"
VISITS: Final = "n:"
PREVIOUS: Final = "p:"
REFERENCE: Final = "ref:"  # stands in for a list of outputs that is too large only together with other values
TALLY: Final = "tally"  # this and the next two belong to `items`
KEPT_ITEMS: Final = "kept:"
RESUMES: Final = "resumes:"
STOPPED: Final = "stopped"  # belongs to `branches`
MARKED: Final = "marked"  # the phase and the reason with which `marking` ends the run after its teardowns
ABANDONED: Final = "abandoned:"  # `marking` has set the step's state, and the step has not done its work


class Phase(StrEnum):
    QUEUED = "Queued"
    RUNNING = "Running"
    SUCCEEDED = "Succeeded"
    FAILED = "Failed"
    CANCELLED = "Cancelled"

    @property
    def finished(self) -> bool:
        return self not in (Phase.QUEUED, Phase.RUNNING)


class StepState(StrEnum):
    RUNNING = "running"
    SUCCEEDED = "succeeded"
    FAILED = "failed"
    SKIPPED = "skipped"
    UPSTREAM_FAILED = "upstreamFailed"
    CANCELLED = "cancelled"


class Role(StrEnum):
    STEP = "step"  # one visit of a node
    BODY = "body"  # one visit of a node that repeats
    ITEM = "item"  # an item or round of its parent, a body
    WATCH = "watch"  # a boundary event of its parent, or a branch of its race
    HOOK = "hook"  # beside the run; it has no parent


@members_since(17, "POOLED")
class Status(StrEnum):
    READY = "ready"  # the engine will move it
    QUEUED = "queued"  # a worker may lease it; for the root: the run waits for its turn
    RUNNING = "running"  # it is leased, or its job or child run is wanted
    WAITING = "waiting"  # for a timer, a message or a person
    BACKOFF = "backoff"  # for its retry, or a sensor's next attempt
    POOLED = "pooled"  # for a slot of the pool that `task_type` names
    OPEN = "open"  # for its children
    JOINING = "joining"
    INCIDENT = "incident"


class Stage(StrEnum):
    """Says what the engine does with a token when it is ready. A resolved incident repeats its stage."""

    JOIN = "join"
    ENTER = "enter"
    REPEAT = "repeat"
    BEGIN = "begin"
    ATTEMPT = "attempt"
    CLOSE = "close"
    COMPLETE = "complete"
    LEAVE = "leave"


class Failure(Stored, frozen=True):
    """Describes an error. A business error is a result that a process expects: it is never retried."""

    code: str
    message: str = ""
    business: bool = False
    node: str = ""  # where it began


class Token(Stored, frozen=True):
    id: int
    node: str
    parent: int = 0
    role: Role = Role.STEP
    status: Status = Status.READY
    stage: Stage = Stage.ENTER
    via: str = ""  # the `edge_key` by which it came to a join
    visit: int = 0  # counts the node's tokens in this run, from 1; 0: it has not entered
    index: int = 0  # of an item, from 0
    since_ms: int = 0
    attempt: int = 0  # from 1; a lost attempt counts too
    attempt_ms: int = 0  # when the attempt, or the wait for its pool, began
    settled: int = 0  # a result was accepted while this attempt was current, so none up to it counts again
    failures: int = 0
    losses: int = 0
    retries: int = 0  # that are left
    due_ms: int = 0  # the end of its timer, backoff or lease
    deadline_ms: int = 0  # its timeout
    task_type: str = ""  # for a wait node, the message's name
    key: str = ""  # the correlation key
    holder: str = ""  # the worker that has the lease, or the assignee
    candidates: tuple[str, ...] = ()
    child: int = 0  # the run that a call started
    count: int = 0  # a body's items that were started; how often a timer fired
    total: int = 0  # a body's items
    failure: Failure | None = None  # the last one; for a scope, that of its first failed step
    incident: int = 0  # the sequence number of the history record that raised it
    pending: Annotated[bool, Since(17)] = False  # its attempt has not begun to run, so `deadline_ms` limits the wait
    remaining_ms: Annotated[int, Since(18)] = 0  # while its node is frozen or asleep: what was left of `deadline_ms`
    survivors: Annotated[tuple[int, ...], Since(18)] = ()  # lost attempts that go on when their node does
    # The node of each failed attempt. For a body: of each item that failed there and succeeded elsewhere.
    failed_on: Annotated[tuple[str, ...], Since(18)] = ()


class Parent(Stored, frozen=True):
    run: int
    token: int
    attempt: int
    depth: int = 1
    caught: tuple[str, ...] = ()  # the business errors that callers catch
    # The escalations that they catch, in order of precedence, and whether each interrupts.
    escalations: Annotated[tuple[tuple[str, bool], ...], Since(17)] = ()


class Origin(Stored, frozen=True):
    """Holds what is fixed when a run starts. `uid` is a UUID: unlike `id`, it is not used again after a restore."""

    id: int
    uid: str
    namespace: str
    workflow: str
    version: int  # `WorkflowVersion.uid`
    generation: int
    actor: str = ""
    cause: str = "manual"  # or task, schedule, backfill, message, dataset, timer, call, inference
    key: str = ""  # the idempotency key
    date_ms: int = 0  # `run.time`: the scheduled time, or else the start
    correlation_key: str = ""  # of the message that started it
    parent: Parent | None = None
    traceparent: str = ""
    at: tuple[str, ...] = ()  # nodes of the root where it begins; empty: the usual start
    utc_offset_ms: Annotated[int, Since(17)] = 0  # of the schedule's time zone at `date_ms`
    interval_ms: Annotated[tuple[int, ...], Since(17)] = ()  # start and end of its data interval; empty: `date_ms`
    logical_ms: Annotated[int, Since(18)] = 0  # Airflow's logical date; 0: neither a timetable nor a user gave one


class Ending(Stored, frozen=True):
    phase: Phase
    failure: Failure | None = None


class Header(Stored, frozen=True):
    origin: Origin
    phase: Phase = Phase.RUNNING
    created_ms: int = 0
    started_ms: int = 0
    ended_ms: int = 0
    changed_ms: int = 0  # when a token last changed
    failure: Failure | None = None
    wake_ms: int = 0  # when `Tick` has something to do; 0: never
    paused: bool = False  # it has ready tokens, and lets other runs go first
    last_id: int = 0  # of a token or effect
    sequence: int = 0  # of the last history record
    steps: int = 0
    history_bytes: int = 0
    variable_bytes: int = 0
    value_bytes: int = 0
    warnings: int = 0  # checks that warned, and hooks that failed
    # The latest failed hooks, one for each step; no `node`: a lineage event. An older member that advances the run
    # drops them from the text that it proposes, so members still agree, and `warnings` keeps their number.
    undelivered: Annotated[tuple[Failure, ...], Since(17)] = ()
    format: Annotated[int, Since(17)] = 0  # of all the run's parts; like every default, 0 is left out of the text
    ending: Annotated[Ending | None, Since(17)] = None  # how the steps ended, while the exit steps run


class _Versioned(msgspec.Struct, frozen=True):
    """Holds the one field that the header has in every format."""

    format: int = 0


class _Effect(Stored, frozen=True, tag=True):
    pass


class StartChild(_Effect, frozen=True):
    token: int
    attempt: int


class CancelChild(_Effect, frozen=True):
    run: int


class NotifyParent(_Effect, frozen=True):
    escalation: Annotated[str, Since(17)] = ""  # its code; empty: the run has ended


class PublishMessage(_Effect, frozen=True):
    name: str
    key: str
    payload: str
    ttl_ms: int
    signal: Annotated[bool, Since(17)] = False


# What a run asks of other runs. It stays in the outbox until one entry both does it and removes it.
Effect: TypeAlias = StartChild | CancelChild | NotifyParent | PublishMessage


@dataclass(frozen=True, slots=True)
class Run:
    """Holds the state of a run. Never change its mappings: successive states share them."""

    header: Header
    tokens: Mapping[int, Token]
    values: Mapping[int, Mapping[str, str]]
    outbox: Mapping[int, Effect]

    @property
    def id(self) -> int:
        return self.header.origin.id

    @property
    def done(self) -> bool:
        """Returns whether nothing more can happen to the run, except a rerun."""
        return self.header.phase.finished and not self.tokens and not self.outbox

    def value(self, token: int, name: str) -> str | None:
        return self.values.get(token, {}).get(name)

    def step_key(self, token: Token) -> str:
        """Returns a key that is the same for all attempts of one visit of a step, and for nothing else."""
        return step_key(self.header.origin, token)


def step_key(origin: Origin, token: Token) -> str:
    """Returns `RUN_UID/NODE/VISIT`, which is the same for all attempts of one visit to a step."""
    return f"{origin.uid}/{token.node}/{token.visit}"


def ancestry(tokens: Mapping[int, Token], token_id: int) -> Iterator[int]:
    """Yields the ids from a token up to the root."""
    while token_id:
        yield token_id
        token = tokens.get(token_id)
        token_id = token.parent if token is not None else 0


def visible_variables(run: Run, token_id: int = ROOT_TOKEN) -> dict[str, object]:
    """Returns the decoded variables in the token's scopes by name; inner ones shadow outer ones."""
    found: dict[str, str] = {}
    for scope in ancestry(run.tokens, token_id):
        for name, text in run.values.get(scope, {}).items():
            if name.startswith(VARIABLE):
                found.setdefault(name.removeprefix(VARIABLE), text)
    return {name: json_values.decode(found[name]) for name in sorted(found)}


def task_input(run: Run, token: Token) -> str:
    """Returns what the executor of a work token gets, as JSON."""
    return run.value(token.id, INPUT) or json_values.encode(visible_variables(run, token.id))


def output_of(run: Run) -> str:
    """Returns the output of a run that succeeded. Without one of its own, as in BPMN, that is its variables."""
    return run.value(ROOT_TOKEN, OUTPUT) or json_values.encode(visible_variables(run))


_ENCODE: Final = msgspec.json.Encoder().encode
_HEADER: Final = msgspec.json.Decoder(Header).decode
_VERSIONED: Final = msgspec.json.Decoder(_Versioned).decode
_TOKEN: Final = msgspec.json.Decoder(Token).decode
_EFFECT: Final = msgspec.json.Decoder(Effect).decode


def encode_part(part: Header | Token | Effect) -> str:
    return _ENCODE(part).decode()


def decode_header(parts: Mapping[str, str]) -> Header:
    """Decodes the header among a run's parts. Raises ValueError, also for a newer format."""
    if (found := _VERSIONED(parts[HEADER]).format) > FORMAT:
        raise ValueError(f"the run is stored in format {found}, which needs a newer version")
    return _HEADER(parts[HEADER])


def decode(parts: Mapping[str, str], before: tuple[Mapping[str, str], Run] | None = None) -> Run:
    """Decodes a run from its parts. With `before`, an earlier state and its parts, it decodes only those that
    differ."""
    header = decode_header(parts)
    known, run = before or ({}, None)
    tokens, values, outbox = (dict(run.tokens), dict(run.values), dict(run.outbox)) if run else ({}, {}, {})
    changed: list[tuple[str, str | None]] = [(key, text) for key, text in parts.items() if known.get(key) != text]
    if len(known) + sum(key not in known for key, _ in changed) > len(parts):
        changed += [(key, None) for key in known.keys() - parts.keys()]
    copied: dict[int, dict[str, str]] = {}
    for key, text in changed:
        if key[0] == "t":
            _set(tokens, int(key[1:]), None if text is None else _TOKEN(text))
        elif key[0] == "e":
            _set(outbox, int(key[1:]), None if text is None else _EFFECT(text))
        elif key != HEADER:
            number, _, name = key.partition("/")
            if (owner := int(number)) not in copied:
                copied[owner] = dict(values.get(owner, ()))
            _set(copied[owner], name, text)
    for owner, own in copied.items():
        _set(values, owner, own or None)
    # Tokens and effects are handled in the order of their ids, whatever the order of the parts.
    return Run(header, dict(sorted(tokens.items())), values, dict(sorted(outbox.items())))


def _set(mapping: dict[Any, Any], key: object, value: object) -> None:
    """Sets a key of the mapping, or deletes it if the value is None."""
    if value is None:
        del mapping[key]
    else:
        mapping[key] = value
