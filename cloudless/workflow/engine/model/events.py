"""Defines the events that can happen to a run. Their JSON fields are canonical text. Events are not stored."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Literal

from cloudless.workflow.engine.model.graph import Graph
from cloudless.workflow.engine.model.run import ROOT_TOKEN, Failure, Origin, Phase
from cloudless.workflow.engine.values.json_values import NULL


@dataclass(frozen=True, slots=True)
class Event:
    actor: str = dataclasses.field(default="", kw_only=True)


@dataclass(frozen=True, slots=True)
class Start(Event):
    origin: Origin
    input: str = NULL
    queued: bool = False  # it waits for `Release`
    previous: Mapping[str, str] = dataclasses.field(default_factory=dict)  # the last good output, by node


@dataclass(frozen=True, slots=True)
class Release(Event):
    """A queued run gets its turn."""

    previous: Mapping[str, str] = dataclasses.field(default_factory=dict)  # as of now


@dataclass(frozen=True, slots=True)
class Tick(Event):
    """Fires the timers that are due, and continues a paused run."""


@dataclass(frozen=True, slots=True)
class Grant(Event):
    """A task gets the slots of its pool, for one attempt."""

    token: int


@dataclass(frozen=True, slots=True)
class Lease(Event):
    token: int
    worker: str
    duration_ms: int


@dataclass(frozen=True, slots=True)
class Begin(Event):
    """A node has begun to run the attempt's job."""

    token: int
    attempt: int


@dataclass(frozen=True, slots=True)
class Suspend(Event):
    """The attempt's node is frozen or asleep, so its timeout does not run. With `suspended` False, it runs again."""

    token: int
    attempt: int
    suspended: bool = True


@dataclass(frozen=True, slots=True)
class Renew(Event):
    token: int
    attempt: int
    duration_ms: int


@dataclass(frozen=True, slots=True)
class Complete(Event):
    """Completes a task. The first result counts, even that of an earlier attempt. `attempt` 0 means the current one,
    here and below. `info` is a small JSON object for the history, such as the location of logs, token counts or a
    comment."""

    token: int
    attempt: int = 0
    output: str = NULL
    info: str = NULL
    host: str = ""  # the node that ran a job, here and below


@dataclass(frozen=True, slots=True)
class Fail(Event):
    token: int
    attempt: int
    failure: Failure
    retries: int | None = None  # replaces the number of retries that are left
    delay_ms: int | None = None  # replaces the backoff
    incident: bool = False  # a limit or a broken set-up: an operator must act
    payload: str = NULL  # the output of the node that catches it
    info: str = NULL
    host: str = ""


@dataclass(frozen=True, slots=True)
class Lose(Event):
    """The attempt's node or worker is gone. The next attempt uses no retry."""

    token: int
    attempt: int
    message: str
    info: str = NULL
    survives: bool = False  # it is only suspended: it is not stopped, and its success also ends an incident


@dataclass(frozen=True, slots=True)
class Note(Event):
    """Keeps JSON text with a task for its later attempts, such as the name of its checkpoint."""

    token: int
    name: str
    text: str


@dataclass(frozen=True, slots=True)
class Several(Event):
    """Groups events about the tasks of one run, for the cost of one. Those about an ended attempt are left out."""

    events: tuple[Event, ...]


@dataclass(frozen=True, slots=True)
class SetRetries(Event):
    token: int
    retries: int


@dataclass(frozen=True, slots=True)
class Assign(Event):
    """Claims a human task, or releases it if `assignee` is empty. The caller has checked who may do so."""

    token: int
    assignee: str


@dataclass(frozen=True, slots=True)
class Deliver(Event):
    """Delivers a message to a token that waits for it."""

    token: int
    payload: str = NULL


@dataclass(frozen=True, slots=True)
class Escalate(Event):
    """The run that a token has called throws an escalation."""

    token: int
    code: str


@dataclass(frozen=True, slots=True)
class EffectDone(Event):
    effect: int
    child: int = 0  # the run that `StartChild` started


@dataclass(frozen=True, slots=True)
class Cancel(Event):
    reason: str = ""
    phase: Phase = Phase.CANCELLED  # an operator may also mark a run as failed or succeeded
    stops_exit: bool = False  # also cancels exit steps or teardowns that are running already


@dataclass(frozen=True, slots=True)
class Resolve(Event):
    """Ends an incident: repeats what failed, skips the step, or fails it."""

    token: int
    action: Literal["retry", "skip", "fail"] = "retry"


@dataclass(frozen=True, slots=True)
class SetVariables(Event):
    variables: str  # an object
    token: int = ROOT_TOKEN
    local: bool = False  # else each goes to the nearest scope that has it, or to the root


@dataclass(frozen=True, slots=True)
class Move(Event):
    """Starts tokens at nodes and cancels others. `scope` chooses between several tokens of a node's scope."""

    cancel: tuple[int, ...] = ()
    start: tuple[str, ...] = ()
    scope: int = 0


@dataclass(frozen=True, slots=True)
class Rerun(Event):
    """Runs top-level steps again, in the same run. Without `nodes`: those that failed or did not finish."""

    nodes: tuple[str, ...] = ()
    downstream: bool = True
    keep_items: bool = False  # also in the fan-outs among `nodes`, the items that are done do not run again


@dataclass(frozen=True, slots=True)
class Migrate(Event):
    """Moves the run from the graph `source` to the one that it is advanced with. A finished run needs `rerun`."""

    source: Graph
    version: int
    generation: int
    changed_jobs: frozenset[str] = frozenset()  # nodes; a graph has only the templates of a job
    rerun: Rerun | None = None
