"""Implements scoped variables: what a token's expressions see, and where its assignments go."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import timedelta
from functools import lru_cache
from typing import Any, Final, TypeVar

from cloudless.errors import InvalidArgument
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model.graph import Assignment, Node, Value
from cloudless.workflow.engine.model.run import (
    CHECKPOINT,
    INPUT,
    ITEMS,
    OUTPUT,
    PREVIOUS,
    REFERENCE,
    ROOT_TOKEN,
    STEP_ERROR,
    STEP_OUTPUT,
    STEP_STATE,
    VARIABLE,
    Ending,
    Origin,
    Role,
    Token,
    ancestry,
    step_key,
)
from cloudless.workflow.engine.payloads import evaluation
from cloudless.workflow.engine.tokens.draft import Blocked, RunDraft
from cloudless.workflow.engine.values import json_values, large
from cloudless.workflow.expressions.context import ExpressionError
from cloudless.workflow.expressions.iso8601 import EPOCH

T = TypeVar("T")
_BYTES_PER_COST: Final = 64
_EVALUATION_COST: Final = 10
_decode_items: Final = lru_cache(8)(json_values.decode)  # each item reads the list, and only the first pays for it


class Scope:
    """Implements the `Context` of a token. `extra` hides its variables, and `facts` its facts."""

    def __init__(self, draft: RunDraft, token: Token, **facts: object) -> None:
        self.now_ms = draft.now_ms
        self.extra: dict[str, Any] = {}
        self._draft, self._token, self._facts = draft, token, facts
        self._by_reference = False
        self._chain = list(ancestry(draft.tokens, token.id))

    def charge(self, cost: int) -> None:
        self._draft.cost += cost

    def _decode(self, text: str | None) -> object:
        """Decodes stored JSON text and charges for its size, or returns None for None."""
        if text is None:
            return None
        self.charge(len(text) // _BYTES_PER_COST)
        # A BPMN process has no large outputs, and FEEL has no type for them.
        return large.decode(text) if self._draft.graph.root.keeps_steps else json_values.decode(text)

    def variable(self, name: str) -> object:
        """Returns the extra or the innermost variable of that name, and raises KeyError if it is not set."""
        if name in self.extra:
            return self.extra[name]
        for owner in self._chain:
            if (text := self._draft.values(owner).get(VARIABLE + name)) is not None:
                return self._decode(text)
        raise KeyError(name)

    def variable_names(self) -> list[str]:
        """Returns the sorted names of the variables in all enclosing scopes, with the extra ones."""
        names = (name for owner in self._chain for name in self._draft.values(owner) if name.startswith(VARIABLE))
        return sorted({name.removeprefix(VARIABLE) for name in names} | set(self.extra))

    def _steps(self) -> Iterator[tuple[int, Node]]:
        """Yields the steps that expressions can see, each with the id of its scope's token."""
        draft = self._draft
        for owner in self._chain:
            scope = draft.tokens[owner]
            if scope.role is not Role.BODY and draft.node(scope).keeps_steps:
                members = draft.graph.members.get(scope.node, ())
                self.charge(len(members) // 16)
                yield from ((owner, node) for node in members)

    def step(self, name: str) -> dict[str, Any]:
        """Returns a visible step's state, output and error, or raises KeyError."""
        for owner, node in self._steps():
            if node.name == name:
                values = self._draft.values(owner)
                reference = values.get(REFERENCE + node.id) if self._by_reference else None
                return {
                    "state": values.get(STEP_STATE + node.id, "pending"),
                    "output": self._decode(reference or values.get(STEP_OUTPUT + node.id)),
                    "error": self._decode(values.get(STEP_ERROR + node.id)),
                }
        raise KeyError(name)

    def step_names(self) -> list[str]:
        return sorted({node.name for _, node in self._steps() if node.name})

    def fact(self, name: str) -> object:
        """Returns a built-in value such as `input`, `step`, `run` or `item`, or raises KeyError."""
        draft, token = self._draft, self._token
        if name in self._facts:
            return self._facts[name]
        if name == "input":
            return self._decode(draft.values(ROOT_TOKEN).get(INPUT))
        if name == "output":
            return self._decode(draft.values(token.id).get(OUTPUT))
        if name == "previous":
            return self._decode(draft.values(ROOT_TOKEN).get(PREVIOUS + token.node))
        if name == "step":
            return {
                "name": draft.node(token).name,
                "key": step_key(draft.origin, token),
                "attempt": token.attempt,
                "failures": token.failures,
                "since": timestamp(token.since_ms),
                "checkpoint": self._decode(draft.values(token.id).get(CHECKPOINT)),
            }
        if name == "run":
            return run_facts(draft.origin) | _ending_facts(draft.header.ending)
        return self._of_item(name)

    def _of_item(self, name: str) -> object:
        """Returns the `index` or `item` of the nearest enclosing item token, or raises KeyError."""
        draft = self._draft
        for item in (draft.tokens[owner] for owner in self._chain if draft.tokens[owner].role is Role.ITEM):
            if name == "index":
                return item.index
            if name == "item" and draft.node(item).each is not None:
                return large.opaque(item_at(draft.values(item.parent)[ITEMS], item.index))
        raise KeyError(name)

    def _evaluate(self, evaluate: Callable[[Value, Scope], T], value: Value, what: str) -> T:
        """Charges for and evaluates a value; raises Blocked if it fails or the step's cost is too high."""
        self.charge(_EVALUATION_COST)
        if self._draft.cost > limits.COST_MAX:
            message = f"{what}: the step's expressions need more than {limits.COST_MAX:,} operations together"
            raise Blocked("TooMuchWork", f"{message}; do this work in a job or a worker", incident=True)
        try:
            return evaluate(value, self)
        except ExpressionError as error:
            raise Blocked("ExpressionFailed", f"{what}: {error}") from None

    def value(self, value: Value, what: str) -> Any:
        return self._evaluate(evaluation.evaluate, value, what)

    def holds(self, value: Value, what: str) -> bool:
        return self._evaluate(evaluation.holds, value, what)

    def json(self, value: Value | None, what: str) -> str:
        """Evaluates a value, and returns the result as JSON text."""
        text = json_values.NULL if value is None else stored(self.value(value, what), what)
        self.charge(len(text) // _BYTES_PER_COST)
        return text

    def passed_on(self, value: Value | None, what: str) -> str:
        """Evaluates a value as `json` does. If it is too large with the lists of fan-outs, it gets references to
        them."""
        try:
            return self.json(value, what)
        except Blocked as cause:
            if cause.failure.code != "ValueTooLarge":
                raise
            self._by_reference = True
            try:
                return self.json(value, what)
            except Blocked:
                raise cause from None
            finally:
                self._by_reference = False

    def name(self, value: Value | None, what: str) -> str:
        """Evaluates a value to short text, such as a task type or a correlation key. A whole number counts as its
        digits."""
        return "" if value is None else as_name(self.value(value, what), what)

    def assignments(self, assignments: Sequence[Assignment], *, fresh: bool = False) -> dict[str, Any]:
        """Evaluates assignments in order; each sees the earlier ones. Setting a field keeps the variable's other
        fields, unless `fresh`, as in Camunda 8 input mappings."""
        found: dict[str, Any] = {}
        for assignment in assignments:
            target = assignment.target
            value = self.value(assignment.value, f"variable {'.'.join(target)}" if target else "variables")
            own = {target[0]: _with_field(found.get(target[0]), target[1:], value)} if fresh and target else None
            if target:
                value = {target[0]: _with_field(self._or_none(target[0]) if target[1:] else None, target[1:], value)}
            elif not isinstance(value, dict):
                raise Blocked("ExpressionFailed", "variables: the value is not an object")
            for name, assigned in value.items():
                text = stored(assigned, f"variable {name[:60]}")  # before a later assignment can double it
                self.charge(len(text) // _BYTES_PER_COST)
            found |= own or value
            self.extra |= value
        return found

    def _or_none(self, name: str) -> object:
        """Returns a variable's value, or None if it is not defined."""
        try:
            return self.variable(name)
        except KeyError:
            return None


def item_at(items: str, index: int) -> object:
    """Returns the item at `index` of a JSON list, or a reference to it if `items` refers to a large list."""
    value = _decode_items(items)
    reference = large.reference_of(value)
    return value[index] if reference is None else reference.element(index).value()


def _with_field(base: object, path: Sequence[str], value: object) -> object:
    """Returns a copy of an object with the nested field at `path` set to the value."""
    if not path:
        return value
    base = base if isinstance(base, dict) else {}
    return {**base, path[0]: _with_field(base.get(path[0]), path[1:], value)}


def run_facts(origin: Origin) -> dict[str, object]:
    """Returns the value of `run` in expressions."""
    date, time = timestamp(origin.date_ms + origin.utc_offset_ms)[:10], timestamp(origin.date_ms)
    same = {name: getattr(origin, name) for name in ("uid", "namespace", "workflow", "actor", "cause", "key")}
    start, end = map(timestamp, origin.interval_ms) if origin.interval_ms else (time, time)
    times = {"date": date, "time": time, "intervalStart": start, "intervalEnd": end}
    times |= {"logicalDate": timestamp(origin.logical_ms)} if origin.logical_ms else {}
    return {"id": str(origin.id), "version": origin.generation, **times, **same}


def _ending_facts(ending: Ending | None) -> dict[str, object]:
    """Returns the `phase` and `error` facts of a run's ending, or an empty dict without one."""
    if ending is None:
        return {}
    failure = ending.failure
    error = failure and {"code": failure.code, "message": failure.message, "step": failure.node}
    return {"phase": ending.phase.value, "error": error}


def timestamp(time_ms: int) -> str:
    """Formats epoch milliseconds as an ISO 8601 UTC time in whole seconds, ending in `Z`."""
    return (EPOCH + timedelta(milliseconds=time_ms)).isoformat(timespec="seconds").replace("+00:00", "Z")


def as_name(value: object, what: str) -> str:
    """Returns a string or whole number as text; raises Blocked for others, or if long or unprintable."""
    if isinstance(value, float) and value.is_integer():
        value = int(value)
    if isinstance(value, bool) or not isinstance(value, str | int):
        raise Blocked("ExpressionFailed", f"{what}: the value is neither text nor a whole number")
    if len(text := str(value)) > limits.NAME_CHARS_MAX or not text.isprintable():
        raise Blocked("ExpressionFailed", f"{what}: use at most {limits.NAME_CHARS_MAX} printable characters")
    return text


def stored(value: Any, what: str) -> str:
    """Returns a value as JSON text. Raises Blocked if it is invalid or exceeds a limit."""
    try:
        return json_values.checked(value, what)
    except InvalidArgument as error:
        raise Blocked(error.reason, error.message, incident=error.reason != "InvalidJson") from None


def assign(
    draft: RunDraft, token_id: int, variables: Mapping[str, object], *, local: bool, other_bytes: int = 0
) -> None:
    """Sets all variables or none: on the token if `local`, else on the nearest token that has each, or on the root."""
    chain = [token_id] if local else list(ancestry(draft.tokens, token_id))
    writes = []
    for name, value in variables.items():
        key = VARIABLE + as_name(name, "a variable's name")
        owner = next((holder for holder in chain if key in draft.values(holder)), chain[-1])
        writes.append((owner, key, stored(value, f"variable {name[:60]}")))
    draft.require_room(writes, other_bytes=other_bytes)
    draft.cost += 5 * len(writes)
    for write in writes:
        draft.put(*write)


def fields_of(text: str | None) -> Mapping[str, Any]:
    """Returns the fields of a JSON object, and nothing for another value."""
    return json_values.decode(text) if text and text[0] == "{" else {}
