"""Defines the graph that YAML and BPMN compile to. Tokens move along its edges.

A graph is stored with its version of the workflow, so a later compiler cannot change a live run. Field names and enum
values are therefore a stored format: add fields with defaults, and never change a name or a default.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterator, Mapping
from enum import StrEnum
from typing import Annotated, Final

import msgspec

from cloudless.core.since import Since, members_since
from cloudless.workflow.engine.limits import RETENTION_MS

FORMAT: Final = 1
ROOT: Final = ""  # the id of the scope that is the whole workflow
EXIT: Final = ":exit"  # the id of the scope that runs when the root ends; it is no member of the root
ANY_CODE: Final = "*"


class Stored(msgspec.Struct, frozen=True, omit_defaults=True):
    """Is the base class of all that is stored as JSON."""


@members_since(17, "DMN")
class Language(StrEnum):
    JSON = "json"  # a constant
    TEMPLATE = "template"  # JSON whose strings may contain ${{ CEL }}
    CEL = "cel"
    FEEL = "feel"
    SIMPLE = "simple"  # the ${...} conditions of Camunda 7
    DMN = "dmn"  # a `feel.decisions.Model` as JSON


class Value(Stored, frozen=True):
    language: Language
    text: str


class Assignment(Stored, frozen=True):
    """Sets the variable `target[0]`, or a field within it. Without a target, each field of the value is a variable."""

    value: Value
    target: tuple[str, ...] = ()


class Kind(StrEnum):
    WORK = "work"  # somebody does `Node.work`
    WAIT = "wait"  # for `Node.wait`
    ROUTE = "route"  # only joins and splits
    SCOPE = "scope"  # runs the nodes whose `scope` it is
    SET = "set"  # only assigns; its output is `Node.result`
    END = "end"  # may raise `Node.error`, or `terminate` its scope


@members_since(18, "BATCH")
class Executor(StrEnum):
    JOB = "job"
    BATCH = "batch"  # a warm container, for which its node polls
    WORKER = "worker"  # an external program, which polls for the task type
    BUILTIN = "builtin"  # the built-in worker; task types: http, ai, notify, lineage, channel
    HUMAN = "human"  # task types: form, approval, user
    CALL = "call"  # the workflow that the task type names


class Work(Stored, frozen=True):
    executor: Executor
    type: Value | None = None  # text
    input: Value | None = None  # None: the variables that the token sees when the task is read
    headers: Mapping[str, str] = {}
    assignee: Value | None = None  # text
    candidates: tuple[Value, ...] = ()  # each gives text, or a list of it
    candidate_groups: tuple[Value, ...] = ()  # the same; `group/` is put before each


class Timer(StrEnum):
    AFTER = "after"  # a duration
    UNTIL = "until"  # an instant
    CYCLE = "cycle"  # a repeating interval or a cron expression


class Wait(Stored, frozen=True):
    """Describes a timer with its `time`, or a `message` with a correlation `key`."""

    timer: Timer | None = None
    time: Value | None = None
    message: Value | None = None
    key: Value | None = None
    signal: Annotated[bool, Since(17)] = False  # `message` names a signal


class Publish(Stored, frozen=True):
    name: Value
    key: Value | None = None
    payload: Value | None = None
    ttl_ms: int = 0
    signal: Annotated[bool, Since(17)] = False


class Join(StrEnum):
    ANY = "any"  # each token passes alone
    ALL = "all"  # waits for a token on every incoming edge
    ACTIVE = "active"  # waits for the incoming edges that a token can still reach


class Split(StrEnum):
    ALL = "all"  # every edge whose condition holds
    FIRST = "first"  # the first such edge
    RACE = "race"  # the edges lead to wait nodes; the first of them to fire wins


class Edge(Stored, frozen=True):
    to: str
    when: Value | None = None
    default: bool = False  # taken only if no other edge is
    id: str = ""  # for display


@members_since(
    17,
    "NONE_FAILED",
    "NONE_SKIPPED",
    "NONE_FAILED_ONE_SUCCEEDED",
    "ALL_SKIPPED",
    "ONE_DONE",
    "ALL_DONE_ONE_SUCCEEDED",
    "ALWAYS",
)
class Trigger(StrEnum):
    ALL_SUCCEEDED = "allSucceeded"
    ALL_DONE = "allDone"
    ALL_FAILED = "allFailed"
    ONE_SUCCEEDED = "oneSucceeded"
    ONE_FAILED = "oneFailed"
    NONE_FAILED = "noneFailed"
    NONE_SKIPPED = "noneSkipped"
    NONE_FAILED_ONE_SUCCEEDED = "noneFailedOneSucceeded"
    ALL_SKIPPED = "allSkipped"
    ONE_DONE = "oneDone"
    ALL_DONE_ONE_SUCCEEDED = "allDoneOneSucceeded"
    ALWAYS = "always"


class Each(Stored, frozen=True):
    """Runs the node once for each item. Its output is the list of their outputs, or of `collect`."""

    items: Value  # a list, or a count
    parallelism: int = 0  # 0: as many as the run has room for
    variable: str = ""  # a local variable for the item
    counter: str = ""  # one for its position, from 1
    locals: tuple[str, ...] = ()  # further local variables, which start as null
    collect: Value | None = None
    into: str = ""  # a variable for the list
    until: Value | None = None  # evaluated after each item; true cancels the remaining ones
    keep_going: Annotated[bool, Since(17)] = False  # further items start after one has failed


class Loop(Stored, frozen=True):
    """Repeats the node while `condition` holds. Its output is that of the last round."""

    condition: Value | None = None
    before: bool = False  # whether the condition is tested before the first round too
    rounds_max: int = 0  # 0: no limit of its own
    counter: str = ""


class Retry(Stored, frozen=True):
    max_retries: int = 0
    delay_ms: int = 0
    factor_percent: int = 200
    max_delay_ms: int = 3_600_000


class Sensor(Stored, frozen=True):
    every_ms: int = 60_000
    timeout_ms: int = 7 * 86_400_000
    until: Value | None = None


class Pool(Stored, frozen=True):
    """Each attempt holds `slots` of the namespace's pool while it is queued or running."""

    name: str  # empty: only the limits apply
    slots: int = 1
    step_limit: Annotated[int, Since(18)] = 0  # on the attempts of this step, in all runs of the workflow
    run_limit: Annotated[int, Since(18)] = 0  # on the attempts, in one run, of the steps that have this field


class OnError(StrEnum):
    """Says what a failure does that is neither retried nor caught."""

    FAIL = "fail"  # fails the step, and its scope
    INCIDENT = "incident"  # waits for an operator, unless it is a business error that an outer scope catches
    CONTINUE = "continue"  # fails the step, but not its scope


class Catch(Stored, frozen=True):
    """Continues at the node `to`, or, without one, as if the step had succeeded with `output`."""

    codes: tuple[str, ...] = (ANY_CODE,)
    to: str = ""
    output: Value | None = None
    business_only: bool = False


class Check(Stored, frozen=True):
    name: str
    test: Value
    warn: bool = False
    needs_previous: bool = False  # it passes while the step has no previous output


class Hook(Stored, frozen=True):
    """Starts the work node `node` beside the run, with the fact `event`. Its outcome does not change the run."""

    on: tuple[str, ...]  # of: started, offered (once, when its task exists), succeeded, failed, cancelled
    node: str


class Node(Stored, frozen=True):
    """A token joins, tests `when`, repeats for `each` or `loop`, sets `inputs`, does what `kind` says, checks the
    output, sets `outputs`, and leaves by `edges`. `retry` and `timeout_ms` apply to each item or round."""

    id: str
    kind: Kind
    scope: str = ROOT
    name: str = ""  # the key in `steps.NAME`, unique in its scope; in BPMN, the label
    element: str = ""  # the step type or the BPMN element, for display
    line: int = 0
    hidden: bool = False  # no step of the author: a hook's node, or an entry that only `Start.at` reaches

    join: Join = Join.ANY
    needs: tuple[str, ...] = ()  # only in a `dag` scope
    trigger: Trigger = Trigger.ALL_SUCCEEDED
    when: Value | None = None
    each: Each | None = None
    loop: Loop | None = None
    inputs: tuple[Assignment, ...] = ()  # local variables

    work: Work | None = None
    wait: Wait | None = None
    publish: Publish | None = None  # sent when the node completes
    result: Value | None = None  # the output of a node that is neither work nor wait
    error: str = ""  # the business error that an end node raises, or that a boundary node raises in its host
    error_message: Value | None = None
    terminate: bool = False

    dag: bool = False  # of a scope: its nodes are ordered by `needs`, not by edges
    starts: tuple[str, ...] = ()  # of another scope: where tokens begin
    keeps_steps: bool = False  # of a scope: it keeps the results of its nodes, for `steps.NAME`; a `dag` must

    host: str = ""  # makes a wait node a boundary event of that node
    interrupting: bool = True
    opens_scope: Annotated[bool, Since(17)] = False  # the start event of an event subprocess, which is its `scope`
    caught_error: Annotated[str, Since(17)] = ""  # the code that fires such a start event
    caught_escalation: Annotated[str, Since(17)] = ""  # the same, also for a boundary event
    escalation: Annotated[Value | None, Since(17)] = None  # the code that it throws
    undone_by: Annotated[str, Since(17)] = ""  # its compensation handler
    compensates: Annotated[str | None, Since(17)] = None  # an activity with all that is inside it; ROOT: all

    schema: str = ""  # JSON Schema of the output; for the root, of the run's input
    checks: tuple[Check, ...] = ()
    merge: bool = False  # the output's fields become variables; with `outputs`, local ones. For the root: the input's
    outputs: tuple[Assignment, ...] = ()
    reads: tuple[str, ...] = ()
    writes: tuple[str, ...] = ()
    uses_previous: bool = False  # its expressions read `previous`, so its last good output is kept

    edges: tuple[Edge, ...] = ()
    split: Split = Split.ALL
    needs_edge: bool = False  # it is an error if no edge is taken

    retry: Retry = Retry()
    timeout_ms: int = 0
    catches: tuple[Catch, ...] = ()
    on_error: OnError = OnError.FAIL
    incident_on_loss: bool = False
    hooks: tuple[Hook, ...] = ()
    skip_on: Annotated[tuple[str, ...], Since(17)] = ()  # error codes
    start_timeout_ms: Annotated[int, Since(17)] = 0  # see `timeouts`
    files: Annotated[tuple[str, ...], Since(17)] = ()  # the nodes whose files its job gets
    last_steps_decide: Annotated[bool, Since(17)] = False  # of a `dag`: only a step that none needs can fail it
    fails_fast: Annotated[bool, Since(18)] = False  # of a `dag`: a failed step cancels the others
    sensor: Annotated[Sensor | None, Since(17)] = None
    pool: Annotated[Pool | None, Since(17)] = None

    @property
    def targets(self) -> tuple[str, ...]:
        """Returns the nodes that its edges and catches lead to."""
        return (*(edge.to for edge in self.edges), *(catch.to for catch in self.catches if catch.to))


class StartEvent(Stored, frozen=True):
    """Describes a message or a timer that starts a run at the node `at`; without one, at the usual start."""

    wait: Wait
    at: str = ""


class Webhook(Stored, frozen=True):
    """An HTTP request publishes `message`, or without one starts a run. Expressions are FEEL, and read `request`."""

    id: str
    method: str = ""  # empty: any
    message: str = ""
    ttl_ms: int = 0
    variable: str = ""  # for the whole request
    ignores_unmatched: bool = False  # a request that fails `condition` is no error

    verification: str = ""  # a result other than null is the response, and nothing else happens
    condition: str = ""
    key: str = ""
    message_id: str = ""
    result: str = ""
    response: str = ""

    user: str = ""
    password: str = ""
    api_key: str = ""
    api_key_locator: str = ""
    hmac_key: str = ""
    hmac_header: str = ""
    digest: str = ""

    @property
    def credentials(self) -> tuple[str, ...]:
        """Returns the webhook's credentials, which may refer to secrets. If all are empty, only operators may call
        it."""
        return self.user, self.password, self.api_key, self.hmac_key


class Schedule(Stored, frozen=True):
    """Describes a workflow's schedule. The first five fields and their values are those of a cron's."""

    cron: str
    time_zone: str = "UTC"
    concurrency: str = "Forbid"
    missed: str = "RunOnce"
    suspend: bool = False
    every_ms: Annotated[int, Since(17)] = 0  # instead of `cron`; it counts from `start_ms`
    start_ms: Annotated[int, Since(17)] = 0
    end_ms: Annotated[int, Since(17)] = 0  # inclusive; 0: never
    input: Annotated[str, Since(17)] = ""  # JSON, or empty
    times_ms: Annotated[tuple[int, ...], Since(17)] = ()  # sorted; instead of `cron`
    timetable: Annotated[str, Since(18)] = ""  # a `ScheduleTimetable`: Airflow's rules apply instead of a cron's
    window_ms: Annotated[int, Since(18)] = 0  # of the data interval that ends at a due time
    intervals_ms: Annotated[tuple[tuple[int, int], ...], Since(18)] = ()  # for each of `times_ms`


class Definition(Stored, frozen=True):
    """Holds a compiled workflow. `nodes` begin with the root."""

    nodes: tuple[Node, ...]
    start_events: tuple[StartEvent, ...] = ()
    retention_ms: int = RETENTION_MS
    schedule: Schedule | None = None
    max_active_runs: int = 0  # further runs are queued; 0: no limit
    due_ms: int = 0  # a run that is unfinished this long after its creation is overdue; 0: never
    freshness: Mapping[str, int] = {}  # by dataset: the age in ms at which it is stale
    mask: tuple[str, ...] = ()  # names of fields whose values the API does not show
    redact: Annotated[tuple[str, ...], Since(17)] = ()  # keys of `redaction.PATTERNS`
    start_datasets: Annotated[tuple[tuple[str, ...], ...], Since(17)] = ()  # a change of all of one group starts a run
    start_partitions: Annotated[tuple[Mapping[str, str], ...], Since(17)] = ()  # the same by key; a mapper by dataset
    input_defaults: Annotated[str, Since(17)] = ""  # a JSON object, or empty
    webhooks: Annotated[tuple[Webhook, ...], Since(17)] = ()
    pause_after_failures: Annotated[int, Since(18)] = 0
    allowed_causes: Annotated[tuple[str, ...], Since(18)] = ()  # empty: all


class Graph:
    """Holds a definition with its indexes. Compilers guarantee that it is well formed."""

    def __init__(self, definition: Definition) -> None:
        """Indexes the definition's nodes by id, scope, dependency, boundary and incoming edge."""
        self.definition = definition
        self.nodes: Final[Mapping[str, Node]] = {node.id: node for node in definition.nodes}
        self.root: Final = self.nodes[ROOT]
        self.members: dict[str, list[Node]] = {}  # by scope, without hidden nodes
        self.dependents: dict[str, list[Node]] = {}
        self.boundaries: dict[str, list[Node]] = {}  # by host
        self.event_starts: dict[str, list[Node]] = {}  # by scope: the start events of its event subprocesses
        self.incoming: dict[str, dict[str, str]] = {}  # by target: the source of each `edge_key`
        self._sources: dict[str, list[str]] = {}
        self._upstream: dict[tuple[str, str], frozenset[str]] = {}
        self.repeats_scopes = any(node.kind is Kind.SCOPE and node.each for node in definition.nodes)
        self._widths: dict[str, int] = {}
        for node in definition.nodes:
            self._index(node)

    def _index(self, node: Node) -> None:
        """Adds a node to the graph's lookup tables of members, dependents, boundaries and incoming edges."""
        if node.id not in (ROOT, EXIT) and not node.hidden:
            self.members.setdefault(node.scope, []).append(node)
        for need in node.needs:
            self.dependents.setdefault(need, []).append(node)
        if node.opens_scope:
            self.event_starts.setdefault(self.nodes[node.scope].scope, []).append(node)
        if node.host:
            self.boundaries.setdefault(node.host, []).append(node)
            self._sources.setdefault(node.id, []).append(node.host)
        for position, edge in enumerate(node.edges):
            self.incoming.setdefault(edge.to, {})[edge_key(node, position)] = node.id
        for catch in node.catches:
            if catch.to and self.nodes[catch.to].join is Join.ACTIVE:
                self.incoming.setdefault(catch.to, {})[catch_key(node)] = node.id
        for target in node.targets:
            self._sources.setdefault(target, []).append(node.id)

    def upstream(self, source: str, join: str) -> frozenset[str]:
        """Returns `source`, and the nodes from which a token can reach it without passing `join`."""
        if (source, join) not in self._upstream:
            found, todo = {source}, [source]
            while todo:
                new = set(self._sources.get(todo.pop(), ())) - found - {join}
                found |= new
                todo += new
            self._upstream[source, join] = frozenset(found)
        return self._upstream[source, join]

    def width(self, node: Node) -> int:
        """Estimates the most tokens that one visit of the node has at a time, with one item for each fan-out inside."""
        if node.id not in self._widths:
            members = self.members.get(node.id, []) if node.kind is Kind.SCOPE else []
            branches = sum(not member.needs for member in members) if node.dag else len(node.starts)
            for member in members:
                branches += max(len(self.dependents.get(member.id, ())) - 1, 0)
                branches += max(len(member.edges) - 1, 0) if member.split is not Split.FIRST else 0
            widths = (
                self.width(member) + bool(member.each or member.loop) + len(self.boundaries.get(member.id, ()))
                for member in members
            )
            self._widths[node.id] = (
                1 + len(self.event_starts.get(node.id, ())) + sum(sorted(widths, reverse=True)[:branches])
            )
        return self._widths[node.id]

    def is_exit(self, node: Node) -> bool:
        """Returns whether the node runs only when the run ends."""
        return any(scope.id == EXIT for scope in (node, *self.scopes_of(node)))

    def scopes_of(self, node: Node) -> Iterator[Node]:
        """Yields the scopes around a node, from the innermost to the root."""
        while node.id != ROOT:
            node = self.nodes[node.scope]
            yield node


def edge_key(source: Node, position: int) -> str:
    return f"{position}:{source.id}"


def catch_key(source: Node) -> str:
    """Returns the `edge_key` of a node's catches. Only an inclusive join waits for them; a caught token passes
    others."""
    return f"catch:{source.id}"


def encode(definition: Definition) -> bytes:
    """Returns a format byte followed by the definition as compressed, deterministic JSON."""
    return bytes([FORMAT]) + zlib.compress(msgspec.json.encode(definition, order="deterministic"))


def decode(data: bytes) -> Graph:
    """Returns the graph of an encoded definition, and raises ValueError for an unknown format."""
    if data[:1] != bytes([FORMAT]):
        raise ValueError("the workflow graph has a format that this version does not know")
    return Graph(msgspec.json.decode(zlib.decompress(data[1:]), type=Definition))
