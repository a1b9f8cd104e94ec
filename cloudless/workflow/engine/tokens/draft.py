"""Holds a run while `advance` changes it. It copies on write, and collects the changed parts and the history."""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from msgspec.structs import replace

from cloudless.core import allowance
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model.graph import Graph, Node
from cloudless.workflow.engine.model.history import HistoryRecord, Type
from cloudless.workflow.engine.model.run import (
    HEADER,
    ITEM_OUTPUT,
    ROOT_TOKEN,
    STEP_OUTPUT,
    VARIABLE,
    Effect,
    Failure,
    Role,
    Run,
    Status,
    Token,
    encode_part,
)
from cloudless.workflow.engine.values import json_values

_COUNTED: Final = (VARIABLE, STEP_OUTPUT, ITEM_OUTPUT)
_ALWAYS_FITS_BYTES: Final = 256  # so that small runs can finish in a full fabric
_RECORD_BYTES: Final = 64  # besides its detail
_TOKEN_BYTES: Final = 160  # besides its texts
_DRAFT_UNITS: Final = 20
_CHANGE_UNITS: Final = 5
_KEY_BYTES: Final = 16  # of a value, besides its name


class Blocked(Exception):
    """A token cannot pass its stage. `incident`: a limit was reached, so only an operator can help."""

    def __init__(self, code: str, message: str, *, incident: bool = False) -> None:
        super().__init__(message)
        self.failure, self.incident = Failure(code, message), incident


@dataclass(frozen=True, slots=True)
class Advanced:
    run: Run
    changed: Mapping[str, str]  # parts
    removed: tuple[str, ...]
    history: tuple[HistoryRecord, ...]
    cost: int  # in the unit of `Context.charge`


class RunDraft:
    def __init__(self, graph: Graph, run: Run, now_ms: int, actor: str, room_bytes: int) -> None:
        """Copies the run's tokens, values and outbox, queues the ready tokens, and charges the work."""
        allowance.spend(_DRAFT_UNITS + len(run.tokens) // 2)
        self.graph, self.now_ms, self.actor = graph, now_ms, actor
        self.header = run.header
        self.origin = run.header.origin
        self.tokens = dict(run.tokens)
        self.outbox = dict(run.outbox)
        self.ready = deque(token.id for token in run.tokens.values() if token.status is Status.READY)
        self.history: list[HistoryRecord] = []
        self.cost = len(run.tokens)
        self.written_bytes = 0
        self.steps, self.history_bytes = run.header.steps, run.header.history_bytes
        self._before = run
        self._fabric_bytes_max = run.header.value_bytes + room_bytes
        self._values = dict(run.values)
        self._own_values: dict[int, dict[str, str]] = {}
        self._changed_tokens: dict[int, int] = {}  # about how many bytes each writes
        self._changed_values: set[tuple[int, str]] = set()
        self._last_id = run.header.last_id
        self._variable_bytes, self._value_bytes = run.header.variable_bytes, run.header.value_bytes
        self._children: dict[int, dict[int, None]] = {}
        for token in run.tokens.values():
            self._children.setdefault(token.parent, {})[token.id] = None

    # Tokens. They are immutable, so use the one that a method returns.

    def node(self, token: Token) -> Node:
        return self.graph.nodes[token.node]

    @property
    def hidden_entry(self) -> str:
        """Returns the hidden node at which the run started, as for direct inference, or an empty string."""
        return next((start for start in self.origin.at if self.graph.nodes[start].hidden), "")

    def children(self, token_id: int) -> list[Token]:
        return [self.tokens[child] for child in self._children.get(token_id, ())]

    def steps_in(self, token_id: int) -> list[Token]:
        """Returns the children that keep a scope or body open."""
        return [child for child in self.children(token_id) if child.role is not Role.WATCH]

    def is_empty(self, token_id: int) -> bool:
        return all(self.tokens[child].role is Role.WATCH for child in self._children.get(token_id, ()))

    def spawn(self, node: str, parent: int, **fields: Any) -> Token:
        """Creates a token with a new id at a node, below a parent, and returns it."""
        self._last_id += 1
        return self.add(Token(self._last_id, node, parent, since_ms=self.now_ms, **fields))

    def add(self, token: Token) -> Token:
        """Adds the token to the run, queues it if it is ready, and returns it."""
        self._children.setdefault(token.parent, {})[token.id] = None
        self.tokens[token.id] = token
        self._touch(token)
        if token.status is Status.READY:
            self.ready.append(token.id)
        return token

    def update(self, token: Token, **fields: Any) -> Token:
        """Changes the token's current fields and returns it, queuing it if it has become ready."""
        before = self.tokens[token.id]
        if before.incident and fields.get("status", Status.INCIDENT) is not Status.INCIDENT:
            fields["incident"] = 0
        after = self.tokens[token.id] = replace(before, **fields)
        self._touch(after)
        if after.status is Status.READY and before.status is not Status.READY:
            self.ready.append(token.id)
        return after

    def _touch(self, token: Token) -> None:
        """Marks a token as changed, and counts the bytes that writing it takes."""
        allowance.spend(_CHANGE_UNITS + len(self.tokens) // 64)
        size = _TOKEN_BYTES + json_values.size(token.node + token.task_type + token.key + token.holder)
        if token.candidates or token.failure:
            size += json_values.size('","'.join((*token.candidates, token.failure.message if token.failure else "")))
        self.written_bytes += size - self._changed_tokens.get(token.id, 0)
        self._changed_tokens[token.id] = size

    def remove(self, token: Token) -> None:
        """Deletes the token and, unless it is the root, its values, but not its children."""
        allowance.spend(_CHANGE_UNITS)
        del self.tokens[token.id], self._children[token.parent][token.id]
        self.written_bytes += _KEY_BYTES - self._changed_tokens.get(token.id, 0)
        self._changed_tokens[token.id] = _KEY_BYTES
        if token.id != ROOT_TOKEN:
            for name in list(self.values(token.id)):
                self.put(token.id, name, None)

    @property
    def hooks(self) -> int:
        """Returns the number of live hook tokens."""
        return len(self._children.get(0, ())) - (ROOT_TOKEN in self.tokens)

    @property
    def live_tokens(self) -> int:
        """Returns the number of tokens, without the root and the hooks."""
        return len(self.tokens) - len(self._children.get(0, ()))

    def require_tokens(self, more: int) -> None:
        """Raises Blocked if `more` tokens would exceed the run's limit of live tokens."""
        if self.live_tokens + more > limits.TOKENS_MAX:
            message = f"the run would have more than {limits.TOKENS_MAX} live tokens; start fewer steps at a time"
            raise Blocked("TooManyTokens", message, incident=True)

    def values(self, token_id: int) -> Mapping[str, str]:
        return self._values.get(token_id, {})

    def put(self, token_id: int, name: str, text: str | None) -> None:
        """Sets a value, or removes it. Call `require_room` first where the value can be large."""
        if self.values(token_id).get(name) == text:
            return
        if token_id not in self._own_values:
            self._values[token_id] = self._own_values[token_id] = dict(self.values(token_id))
        growth = self._growth(token_id, name, text)
        self._value_bytes += growth
        self._variable_bytes += growth if name.startswith(_COUNTED) else 0
        self._changed_values.add((token_id, name))
        self.written_bytes += _written_bytes(name, text or "")
        if text is None:
            del self._own_values[token_id][name]
        else:
            self._own_values[token_id][name] = text

    def _growth(self, token_id: int, name: str, text: str | None) -> int:
        """Returns by how many bytes the run's values would grow if this one were set or deleted."""
        before = self.values(token_id).get(name)
        return sum(sign * (len(name) + json_values.size(value)) for sign, value in ((1, text), (-1, before)) if value)

    def require_room(self, writes: Sequence[tuple[int, str, str]], *, other_bytes: int = 0) -> None:
        """Raises Blocked if these writes would exceed a size limit. `other_bytes`: what the stage writes besides
        them."""
        growths = [(name, self._growth(token_id, name, text)) for token_id, name, text in writes]
        counted = sum(growth for name, growth in growths if name.startswith(_COUNTED))
        if counted > 0 and self._variable_bytes + counted > limits.VARIABLES_BYTES_MAX:
            message = "the run's variables and outputs would exceed 1 MiB; keep large data in a bucket"
            raise Blocked("VariablesTooLarge", message, incident=True)
        total = sum(growth for _, growth in growths)
        if total > 0 and self._value_bytes + total > limits.RUN_BYTES_MAX:
            message = "the data of the run's unfinished tasks would exceed 8 MiB; lower the parallelism"
            raise Blocked("RunTooLarge", message, incident=True)
        if total > _ALWAYS_FITS_BYTES and self._value_bytes + total > self._fabric_bytes_max:
            message = "the namespace's live runs would exceed its share of the fabric's 256 MiB; finish or cancel some"
            raise Blocked("LiveRunsTooLarge", message, incident=True)
        written = sum(_written_bytes(name, text) for _, name, text in writes) + other_bytes
        if written and self.written_bytes + written > limits.CHANGE_BYTES_MAX:
            message = "the step would write more than 1 MiB at once; set fewer or smaller variables in one step"
            raise Blocked("ChangeTooLarge", message, incident=True)

    def set_header(self, **fields: object) -> None:
        self.header = replace(self.header, **fields)

    def send(self, effect: Effect) -> None:
        """Adds an effect on another run to the outbox."""
        self._last_id += 1
        self.outbox[self._last_id] = effect

    def record(self, type_: Type, token: Token | None = None, /, **detail: str | None) -> int:
        """Adds to the history, and returns the sequence number. Each `detail` is JSON text; null is left out."""
        if token is not None and token.role in (Role.BODY, Role.ITEM):
            detail["role"] = f'"{token.role}"'
        stated = [f'"{name}":{text}' for name, text in sorted(detail.items()) if text not in (None, json_values.NULL)]
        text = "{" + ",".join(stated) + "}" if stated else ""
        sequence = self.header.sequence + len(self.history) + 1
        token = token or Token(0, "")
        since_ms = token.attempt_ms if type_.startswith("attempt.") else token.since_ms
        where = (token.node, token.id, token.parent, token.index, token.attempt)
        self.history.append(HistoryRecord(sequence, self.now_ms, type_.value, *where, since_ms, self.actor, text))
        size = _RECORD_BYTES + len(token.node) + json_values.size(text)
        self.history_bytes += size
        self.written_bytes += size
        return sequence

    @property
    def spent(self) -> bool:
        """Returns whether this call of `advance` has used up its budget of bytes or cost."""
        return self.written_bytes > limits.BYTES_PER_ADVANCE or self.cost > limits.COST_PER_ADVANCE

    @property
    def changed(self) -> bool:
        return bool(self._changed_tokens)

    def finish(self, *, paused: bool, earliest_ms: int) -> Advanced:
        """Returns the new run with its changed parts and history. No run is woken or resumed before `earliest_ms`."""
        before = self._before
        times = [time for token in self.tokens.values() for time in (token.due_ms, token.deadline_ms) if time]
        self.set_header(
            wake_ms=earliest_ms if paused else max(min(times), earliest_ms) if times else 0,
            paused=paused,
            changed_ms=self.now_ms if self.changed else self.header.changed_ms,
            last_id=self._last_id,
            sequence=self.header.sequence + len(self.history),
            steps=self.steps,
            history_bytes=self.history_bytes,
            variable_bytes=self._variable_bytes,
            value_bytes=self._value_bytes,
        )
        parts: dict[str, tuple[Any, Any]] = {HEADER: (before.header, self.header)}
        parts |= {f"t{key}": (before.tokens.get(key), self.tokens.get(key)) for key in self._changed_tokens}
        for effect in before.outbox.keys() ^ self.outbox.keys():
            parts[f"e{effect}"] = before.outbox.get(effect), self.outbox.get(effect)
        for owner, name in self._changed_values:
            parts[f"{owner}/{name}"] = before.value(owner, name), self.values(owner).get(name)
        differing = [(key, parts[key][1]) for key in sorted(parts) if parts[key][0] != parts[key][1]]
        changed = {key: new if isinstance(new, str) else encode_part(new) for key, new in differing if new is not None}
        for owner in [owner for owner, values in self._own_values.items() if not values]:
            del self._values[owner]
        # A rerun adds the root after the tokens of hooks.
        tokens = dict(sorted(self.tokens.items())) if ROOT_TOKEN not in before.tokens else self.tokens
        run = Run(self.header, tokens, self._values, self.outbox)
        removed = tuple(key for key, new in differing if new is None)
        return Advanced(run, changed, removed, tuple(self.history), self.cost)


def _written_bytes(name: str, text: str) -> int:
    """Returns the bytes that writing the named value adds to the log entry, and charges one unit."""
    allowance.spend(1)
    return _KEY_BYTES + json_values.size(name) + json_values.size(text)
