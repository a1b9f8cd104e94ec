"""Checks the history of a workflow run against the rules of its graph. It shares no decision with the engine."""

from __future__ import annotations

import json
from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from cloudless.workflow.engine.model.dag_files import setups_of
from cloudless.workflow.engine.model.graph import EXIT, Definition, Executor, Join, Language, Node, Timer
from cloudless.workflow.engine.model.history import HistoryRecord
from cloudless.workflow.engine.schedules import timers

_FAILED: Final = {"failed", "upstreamFailed"}


@dataclass(slots=True)
class _Visit:
    start: HistoryRecord
    item: bool
    attempt: int = 0
    attempt_ms: int = 0
    failed_ms: int = 0
    failures: int = 0
    has_result: bool = False
    retry_ms: int | None = None  # a retry is owed, not before then
    exhausted: bool = False
    excused: bool = False  # it has had an incident, or an error of unknown kind, so its retries cannot be counted


def check_history(
    definition: Definition,
    history: Sequence[HistoryRecord],
    *,
    technical: Collection[str],
    done: bool,
    versions: Mapping[int, Definition] | None = None,
    clock_jumped: bool = False,
) -> None:
    """Raises AssertionError. `technical`: error codes that are never business errors. `done`: the run has ended.
    A run that was migrated needs `versions`, by generation."""
    assert [each.sequence for each in history] == list(range(1, len(history) + 1)), "the history has a gap"
    versions = versions or {}
    sources = (versions[json.loads(each.detail)["source"]] for each in history if each.type == "run.migrated")
    checker = _Checker(next(sources, definition), technical, clock_jumped=clock_jumped)
    for record in history:
        try:
            if record.type == "run.migrated":
                checker.migrate(versions[json.loads(record.detail)["target"]])
                continue
            checker.take(record, json.loads(record.detail or "{}"))
        except AssertionError as error:
            raise AssertionError(f"{error}: {record}") from None
    assert not done or not checker.open, f"a step has not ended with its run: {list(checker.open.values())[:1]}"


class _Checker:
    def __init__(self, definition: Definition, technical: Collection[str], *, clock_jumped: bool) -> None:
        self.clock_jumped = clock_jumped  # ahead and back, of which a history may show nothing
        self.nodes = {node.id: node for node in definition.nodes}
        self.technical = {*technical, "Timeout", "InvalidOutput"}
        self.open: dict[int, _Visit] = {}
        self.ended: set[int] = set()
        self.interrupted: set[int] = set()  # the tokens of scopes
        self.keys: set[str] = set()
        self.running = False
        self.redirected = False  # an operator has moved tokens, or run steps again
        self.changed: set[str] = set()  # by a migration, so their timers and triggers may be those of either version
        self.cleaned_up = self.began = False  # since the run last ended
        self.done_items: dict[int, set[int]] = defaultdict(set)  # by body
        self.failed_items: set[int] = set()  # bodies
        # By the token of a scope and a node in it:
        self.states: dict[tuple[int, str], list[str]] = defaultdict(list)
        self.starts: Counter[tuple[int, str]] = Counter()
        self.moved: set[int] = set()  # the tokens that an operator has cancelled one by one
        self.first_ms: dict[tuple[int, str], int] = {}

    def migrate(self, target: Definition) -> None:
        old, self.nodes, self.redirected = self.nodes, {node.id: node for node in target.nodes}, True
        self.changed |= {name for name, node in self.nodes.items() if old.get(name, node) != node}
        for visit in self.open.values():
            name = visit.start.node
            assert name in self.nodes, "a live step is migrated away"
            assert self.nodes[name].element == old[name].element, "a live step is migrated to another type"
            if name in self.changed:
                visit.excused, visit.retry_ms, visit.exhausted = True, None, False
                self.failed_items.discard(visit.start.token)

    def take(self, record: HistoryRecord, detail: dict[str, Any]) -> None:
        subject, _, verb = record.type.partition(".")
        node = self.nodes[record.node]
        if subject == "run":
            self._run(verb)
            self.moved.update(detail.get("cancelled", ()))
        elif node.hidden:
            return
        elif record.type == "step.started":
            self._start(record, node, detail)
        elif subject == "step":
            self._end(record, node, detail.get("state", verb), detail)
        elif record.type == "items.kept":
            self.done_items[record.token] = set(self.done_items[detail["tokens"][-1]])
        elif subject == "attempt":
            self._attempt(record, node, verb, detail.get("error", {}).get("code", ""))
        elif subject == "incident" and (visit := self.open.get(record.token)) is not None:
            if verb == "raised":
                self._gives_up(visit, detail)
            elif detail.get("action") == "retry":  # a scope begins again
                self.interrupted.discard(record.token)
            visit.excused, visit.has_result, visit.retry_ms, visit.exhausted = True, False, None, False

    def _run(self, verb: str) -> None:
        if verb in ("succeeded", "failed", "cancelled"):
            assert not self.open, "the run ends before its steps"
            assert self.running or not self.keys, "the run ends twice"
            assert self.cleaned_up or not (EXIT in self.nodes and self.began), "a run ends without its exit steps"
            self.cleaned_up = self.began = False
            self.running = False
        elif verb != "queued":
            assert verb != "started" or not self.running, "the run starts twice"
            self.running, self.redirected = True, self.redirected or verb != "started"

    def _start(self, record: HistoryRecord, node: Node, detail: dict[str, Any]) -> None:
        assert self.running, "a step starts outside its run"
        assert record.token not in self.open.keys() | self.ended, "a step starts twice"
        assert detail["key"] not in self.keys, "two visits share a step key"
        self.keys.add(detail["key"])
        item = detail.get("role") == "item"
        self.began, self.cleaned_up = True, self.cleaned_up or node.id == EXIT
        assert not item or record.index not in self.done_items[record.parent], "an item that has succeeded runs again"
        if not item:
            self._check_events(record, node)
            self._arrive(record, node)
        elif node.each is not None and node.each.parallelism and node.id not in self.changed:
            others = sum(each.start.parent == record.parent for each in self.open.values())
            assert others < node.each.parallelism, "more items run than the parallelism allows"
        place = record.parent, node.id
        self.first_ms[place] = min(self.first_ms.get(place, record.time_ms), record.time_ms)  # a clock may go back
        if node.host and (after_ms := _duration_ms(node)) is not None and not self.redirected:
            assert record.time_ms >= self.first_ms[record.parent, node.host] + after_ms, "a timer fires early"
        self.open[record.token] = _Visit(record, item)

    def _end(self, record: HistoryRecord, node: Node, state: str, detail: dict[str, Any]) -> None:
        assert not record.token or record.token not in self.ended, "a step completes twice"
        self.ended.add(record.token)
        visit = self.open.pop(record.token, None)
        if state == "cancelled" and visit is None and record.token not in self.moved and "countsAs" not in detail:
            if self.nodes[node.scope].dag:
                return  # it has not ended for its dependents, which must wait for it after a rerun
        elif "countsAs" in detail:
            state = detail["countsAs"]
        elif not record.token:
            self._passed_over(record, node, state)
        elif visit is None:
            assert state != "succeeded" or "error" in detail, "a step succeeds without a start"
        elif state == "failed" or "error" in detail:
            self._gives_up(visit, detail)
        elif state == "succeeded" and detail.get("role") != "body":
            assert node.work is None or visit.has_result, "a step succeeds without a result"
            if (after_ms := _duration_ms(node)) is not None and not self._waited_before_start(node):
                early = record.time_ms < visit.start.time_ms + after_ms
                assert not early or node.id in self.changed, "a timer fires early"
        if detail.get("role") != "item":
            self.states[record.parent, node.id].append(state)
            hidden = state == "succeeded" and "error" not in detail and record.token in self.failed_items
            assert not hidden, "a fan-out succeeds although an item has failed"
        elif node.each is not None and self.nodes[node.scope].keeps_steps:
            if state == "succeeded":
                self.done_items[record.parent].add(record.index)
            elif state == "failed" and node.on_error == "fail" and node.id not in self.changed:
                self.failed_items.add(record.parent)

    def _check_events(self, record: HistoryRecord, node: Node) -> None:
        if self.redirected:
            return
        assert record.parent not in self.interrupted, "a step starts in a scope that was interrupted"
        if any(self.nodes[each].opens_scope and self.nodes[each].interrupting for each in node.starts):
            assert all(each.start.parent != record.parent for each in self.open.values()), "a step is not interrupted"
            self.interrupted.add(record.parent)
        if undone := {each.id for each in self.nodes.values() if each.undone_by == node.id}:
            completions = sum(states.count("succeeded") for (_, at), states in self.states.items() if at in undone)
            earlier = sum(count for (_, at), count in self.starts.items() if at == node.id)
            assert earlier < completions, "an activity is undone more often than it completed"

    def _waited_before_start(self, node: Node) -> bool:
        if node.host or node.opens_scope:
            return True
        return any(each.split == "race" and node.id in _successors(each) for each in self.nodes.values())

    # Retries

    def _attempt(self, record: HistoryRecord, node: Node, verb: str, code: str) -> None:
        visit = self.open.get(record.token)
        assert visit is not None, "a step that has ended has an attempt"
        assert not visit.has_result, "a step completes twice"
        if verb == "failed":
            visit.failed_ms = record.time_ms
        if verb == "started":
            assert record.attempt == visit.attempt + 1, "the attempts are not numbered in order"
            assert not visit.exhausted, "a step is retried too often"
            # The clock may go back between the end of a backoff and the grant of a pool's slot.
            set_back = node.pool is not None and (
                self.clock_jumped or record.time_ms < max(visit.attempt_ms, visit.failed_ms)
            )
            assert set_back or record.time_ms >= (visit.retry_ms or 0), "a retry comes before its backoff"
            visit.attempt, visit.attempt_ms, visit.retry_ms = record.attempt, record.time_ms, None
        elif verb == "succeeded":
            visit.has_result, visit.retry_ms = True, None
        elif verb == "failed" and code == "NotReady" and node.sensor is not None:
            visit.retry_ms = min(record.time_ms + node.sensor.every_ms, visit.start.time_ms + node.sensor.timeout_ms)
        elif verb == "failed":
            assert node.work is not None
            if code == "Timeout" and node.work.executor is not Executor.CALL and node.id not in self.changed:
                limit_ms = min(filter(None, (node.timeout_ms, node.start_timeout_ms)))
                assert record.time_ms >= visit.attempt_ms + limit_ms, "a timer fires early"
            visit.failures += 1
            visit.excused |= code not in self.technical
            if not visit.excused and visit.failures > node.retry.max_retries:
                visit.exhausted = True
            elif not visit.excused:
                delay_ms = node.retry.delay_ms * (node.retry.factor_percent / 100) ** (visit.failures - 1)
                visit.retry_ms = record.time_ms + int(min(delay_ms, max(node.retry.max_delay_ms, node.retry.delay_ms)))

    def _gives_up(self, visit: _Visit, detail: dict[str, Any]) -> None:
        owed = visit.retry_ms is not None and detail.get("error", {}).get("code") in self.technical
        assert not owed, "a step gives up with retries left"

    # Joins

    def _arrive(self, record: HistoryRecord, node: Node) -> None:
        scope, owner = record.parent, self.nodes[node.scope]
        self.starts[scope, node.id] += 1
        if node.needs and node.id not in self.changed:
            seen = [set(self.states[scope, need]) for need in node.needs]
            assert _may_start(node.trigger, seen), "a step starts against its trigger rule"
        if self.redirected:
            return
        if owner.dag:
            again = owner.retry.max_retries or owner.on_error == "incident"
            assert again or node.host or self.starts[scope, node.id] == 1, "a step of a dag starts twice"
        elif node.join is not Join.ANY and node.id not in owner.starts:
            self._joined(scope, node)

    def _passed_over(self, record: HistoryRecord, node: Node, state: str) -> None:
        lacks_setup = any(set(self.states[record.parent, each]) - {"succeeded"} for each in setups_of(node))
        if not self.redirected and not lacks_setup:
            assert all(self.states[record.parent, need] for need in node.needs), "a step is skipped too soon"
            last = [{self.states[record.parent, need][-1]} for need in node.needs]
            assert not _may_start(node.trigger, last), "a step is skipped against its trigger rule"
            assert state == "skipped" or any(each & _FAILED for each in last), "upstreamFailed without a failure"

    def _joined(self, scope: int, node: Node) -> None:
        sources = [each.id for each in self.nodes.values() if node.id in _successors(each)]
        ends = {source: len(self.states[scope, source]) for source in sources}
        if node.join is Join.ALL:
            assert self.starts[scope, node.id] <= min(ends.values()), "a join passes without one of its branches"
            return
        for other in self.open.values():
            if other.start.parent == scope and other.start.node != node.id:
                reached = self._reachable(other.start.node, node.id) & set(sources)
                assert not reached or any(ends[each] for each in reached), "a join passes without one of its branches"

    def _reachable(self, start: str, join: str) -> set[str]:
        found, todo = {start}, [start]
        while todo:
            at = todo.pop()
            following = {*_successors(self.nodes[at]), *(each.id for each in self.nodes.values() if each.host == at)}
            todo += following - found - {join}
            found |= following - {join}
        return found


def _successors(node: Node) -> set[str]:
    return {edge.to for edge in node.edges} | {catch.to for catch in node.catches if catch.to}


def _may_start(trigger: str, seen: Sequence[set[str]]) -> bool:
    """`seen`: for each needed step, the states in which it has ended."""
    none_skipped = all(each - {"skipped"} for each in seen)
    none_failed = all(each & {"succeeded", "skipped"} for each in seen)
    return {
        "allSucceeded": all("succeeded" in each for each in seen),
        "allDone": all(seen),
        "allFailed": all(each & _FAILED for each in seen),
        "oneSucceeded": any("succeeded" in each for each in seen),
        "oneFailed": any(each & _FAILED for each in seen),
        "oneDone": any(each & {"succeeded", "failed"} for each in seen),
        "allSkipped": all("skipped" in each for each in seen),
        "noneSkipped": none_skipped,
        "noneFailed": none_failed,
        "noneFailedOneSucceeded": none_failed and any("succeeded" in each for each in seen),
        "allDoneOneSucceeded": none_skipped and any("succeeded" in each for each in seen),
        "always": True,
    }[trigger]


def _duration_ms(node: Node) -> int | None:
    wait = node.wait
    if wait is None or wait.timer is not Timer.AFTER or wait.time is None or wait.time.language is not Language.JSON:
        return None
    return timers.duration_ms(json.loads(wait.time.text))
