"""What holds for every state of a workflow run."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from cloudless.workflow.engine.limits import PAUSE_MS
from cloudless.workflow.engine.model import run as runs
from cloudless.workflow.engine.model.graph import Graph
from cloudless.workflow.engine.model.run import ROOT_TOKEN, Phase, Role, Run, Status, Token

_COUNTED = (runs.VARIABLE, runs.STEP_OUTPUT, runs.ITEM_OUTPUT)


def validate(graph: Graph, run: Run, parts: Mapping[str, str], now_ms: int) -> None:
    """Raises AssertionError. `parts` is the run as it is stored; it last changed no later than `now_ms`."""
    decoded = runs.decode(parts)
    assert decoded == run, "the stored parts decode to another run"
    assert list(decoded.tokens) == list(run.tokens), "the tokens are not in the order of their ids"
    _counters(run, now_ms)
    header = run.header
    assert header.phase.finished == (ROOT_TOKEN not in run.tokens), "the root token outlives the run, or is missing"
    assert set(run.values) <= {ROOT_TOKEN, *run.tokens}, "values outlive their token"
    steps = Counter(token.parent for token in run.tokens.values() if token.role is not Role.WATCH)
    watches = {token.parent for token in run.tokens.values() if token.role is Role.WATCH}
    busy = (token for token in run.tokens.values() if token.status in (Status.QUEUED, Status.RUNNING))
    under_way = {token.parent for token in busy if token.role is Role.ITEM}  # their other items may wait for room
    for token in run.tokens.values():
        assert token.parent in run.tokens or token.id == ROOT_TOKEN or token.role is Role.HOOK, f"orphan: {token}"
        moves = header.paused or token.parent in under_way
        assert moves or token.status is not Status.READY, f"nothing will move {token}"
        if token.status is Status.OPEN:
            assert steps[token.id] or (token.id in watches and not _has_steps(graph, token)), f"empty: {token}"
        assert token.status is not Status.BACKOFF or token.due_ms, f"a backoff without an end: {token}"
        assert (token.status is Status.INCIDENT) == bool(token.incident), f"half an incident: {token}"
        assert token.status is not Status.QUEUED or token.id != ROOT_TOKEN or header.phase is Phase.QUEUED


def _has_steps(graph: Graph, token: Token) -> bool:
    return token.role is Role.BODY or graph.nodes[token.node].kind == "scope"


def _counters(run: Run, now_ms: int) -> None:
    header = run.header
    sizes = [(name, len(name) + len(text.encode())) for each in run.values.values() for name, text in each.items()]
    assert header.value_bytes == sum(size for _, size in sizes), "value_bytes is miscounted"
    assert header.variable_bytes == sum(size for name, size in sizes if name.startswith(_COUNTED))
    assert header.last_id >= max((*run.tokens, *run.outbox), default=0), "an id would be used twice"
    times = [time for token in run.tokens.values() for time in (token.due_ms, token.deadline_ms) if time]
    assert bool(header.wake_ms) == (header.paused or bool(times)), "a timer would be missed"
    assert header.paused or header.wake_ms >= min(times, default=0), "the run would be woken for nothing"
    assert header.wake_ms <= max(min(times, default=0), now_ms + PAUSE_MS), "a timer would be late"
