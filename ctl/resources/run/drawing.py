"""Draws a workflow's graph, one step in each row. The steps of a scope are indented below it."""

import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from cloudless.core.syntax.quantity import format_duration
from cloudless.ctl.output import rails, table
from cloudless.ctl.resources.run import status
from cloudless.wording import counted, listed
from cloudless.workflow.engine.model.graph import (
    EXIT,
    ROOT,
    Executor,
    Graph,
    Join,
    Language,
    Node,
    Split,
    Trigger,
    Value,
    Wait,
)

if TYPE_CHECKING:
    from cloudless.api.v1 import run_pb2

_NAME_CHARS: Final = 48
_VALUE_CHARS: Final = 60
_DETAIL_CHARS: Final = 200
_NAMES_SHOWN: Final = 4


@dataclass(frozen=True, slots=True)
class Line:
    node: Node | None  # None: the row only joins two lines
    label: str
    notes: str = ""  # what the lines cannot show


def lines(graph: Graph) -> list[Line]:
    """Returns the graph's rows in drawing order, followed by those of its exit handler."""
    found = list(_scope(graph, graph.nodes[ROOT], ""))
    if (last := graph.nodes.get(EXIT)) is not None:
        found += [Line(last, f"■ {last.name}", "after any end"), *_scope(graph, last, "    ")]
    return found


def of_workflow(graph: Graph) -> list[str]:
    """Returns the lines of a table with each step's label, type and notes."""
    rows = [[line.label, line.node.element if line.node else "", line.notes] for line in lines(graph)]
    return table.layout(["STEP", "TYPE", "NOTES"], rows)


RUN_HEADER: Final = ("STEP", "TYPE", "STATE", "TOOK", "NOTES")


def of_run(drawn: Sequence[Line], run: run_pb2.WorkflowRun, now_ms: int) -> list[list[str]]:
    """Returns the rows of cells under `RUN_HEADER`. A step's own state takes precedence over the graph's."""
    steps, tokens = {step.id: step for step in run.steps}, status.tokens_by_step(run)
    rows = []
    for line in drawn:
        if line.node is None or (step := steps.get(line.node.id)) is None:
            rows.append([line.label, "", "", "", ""])
            continue
        detail = status.cut(status.detail(step, tokens.get(step.id), now_ms), _DETAIL_CHARS)
        notes = "; ".join(part for part in (detail, line.notes) if part)
        rows.append([line.label, line.node.element, status.state(run, step), status.took(step, now_ms), notes])
    return rows


def _scope(graph: Graph, scope: Node, indent: str) -> Iterator[Line]:
    """Yields the drawn lines of a scope's steps, with nested scopes indented."""
    members = {node.id: node for node in graph.members.get(scope.id, ())}
    successors = {
        id: [target for target in _successors(graph, node) if target in members] for id, node in members.items()
    }
    forward = rails.ordered(successors, [start for start in scope.starts if start in members])
    rows = rails.draw(forward)
    sources: dict[str, list[str]] = {}
    if rows is None:  # too many lines to follow: each step names those before it instead
        rows = [rails.Row(id, "•", " ") for id in forward]
        for id, targets in forward.items():
            for target in targets:
                sources.setdefault(target, []).append(_short(members[id]))
    for row in rows:
        if row.node is None:
            yield Line(None, indent + row.cells)
            continue
        node = members[row.node]
        notes = [f"after {listed(sources[node.id], _NAMES_SHOWN)}"] if node.id in sources else []
        notes += [*_entering(graph, node), *_doing(node), *_leaving(graph, node, forward[node.id])]
        cells = row.cells.replace("■", "↺") if successors[node.id] else row.cells  # it only leads back
        yield Line(node, f"{indent}{cells} {_label(node)}", status.cut("; ".join(notes), _DETAIL_CHARS))
        if node.id in graph.members:
            yield from _scope(graph, node, f"{indent}{row.below}   ")


def _successors(graph: Graph, node: Node) -> list[str]:
    """Returns the ids that follow the node by edges, dependencies, boundary events and catches."""
    after = (*graph.dependents.get(node.id, ()), *graph.boundaries.get(node.id, ()))
    return [
        *(edge.to for edge in node.edges),
        *(follower.id for follower in after),
        *(catch.to for catch in node.catches),
    ]


def _short(node: Node) -> str:
    """Returns a step's id without the prefix of its scope."""
    return node.id.removeprefix(f"{node.scope}.")


def _label(node: Node) -> str:
    """Returns a step's short id, which commands take, followed by its name if it has one, as a BPMN element does."""
    named = node.name and node.name != _short(node)
    return _short(node) + (f' "{status.cut(node.name, _NAME_CHARS)}"' if named else "")


def _text(value: Value | None) -> str:
    """Returns the value's text, unquoted and truncated, or "" for None."""
    if value is None:
        return ""
    quoted = value.language in (Language.JSON, Language.TEMPLATE) and value.text.startswith('"')
    return status.cut(json.loads(value.text) if quoted else value.text, _VALUE_CHARS)


def _entering(graph: Graph, node: Node) -> Iterator[str]:
    """Yields notes on when and how often a step starts: its trigger, join, condition, fan-out and loop."""
    if node.trigger is not Trigger.ALL_SUCCEEDED:
        yield f"if {node.trigger}"
    if node.join is not Join.ANY and len(graph.incoming.get(node.id, ())) > 1:
        yield f"joins {'all' if node.join is Join.ALL else 'the active'} branches"
    if node.host:
        yield f"{'interrupts' if node.interrupting else 'beside'} {_short(graph.nodes[node.host])}"
    if node.when is not None:
        yield f"when {_text(node.when)}"
    if (each := node.each) is not None:
        yield f"for each of {_text(each.items)}" + (f", {each.parallelism} at a time" if each.parallelism else "")
    if (loop := node.loop) is not None:
        limit = f", at most {loop.rounds_max} times" if loop.rounds_max else ""
        yield "↺ repeats" + (f" {_repeated(loop.condition)}" if loop.condition else "") + limit


def _repeated(condition: Value) -> str:
    """Formats a loop's condition as `until X` or `while X`. The compiler writes `until: X` as the negation of X, with a
    line break in case X ends with a comment."""
    if condition.text.startswith("!(") and condition.text.endswith("\n)"):
        return f"until {status.cut(condition.text[2:-2], _VALUE_CHARS)}"
    return f"while {_text(condition)}"


def _doing(node: Node) -> Iterator[str]:
    """Yields notes on what a step does, and on its retries, timeout and checks."""
    if node.work is not None and node.work.executor in (Executor.WORKER, Executor.CALL):
        yield f"{'type' if node.work.executor is Executor.WORKER else 'calls'} {_text(node.work.type)}"
    if node.wait is not None:
        yield _wait(node.wait)
    if node.publish is not None:
        yield f"sends {_text(node.publish.name)}"
    if node.error:
        yield f"raises {node.error}"
    if node.terminate:
        yield "ends all branches"
    if node.retry.max_retries:
        yield f"up to {counted(node.retry.max_retries, 'retry', 'retries')}"
    if node.timeout_ms:
        yield f"timeout {format_duration(node.timeout_ms)}"
    if node.checks:
        yield f"checks {listed([check.name for check in node.checks], _NAMES_SHOWN)}"


def _wait(wait: Wait) -> str:
    """Returns text that names the timer, signal or message that a step waits for."""
    return (
        f"{wait.timer} {_text(wait.time)}"
        if wait.timer
        else f"{'signal' if wait.signal else 'message'} {_text(wait.message)}"
    )


def _leaving(graph: Graph, node: Node, forward: Sequence[str]) -> Iterator[str]:
    """Yields notes on where a step leads: its conditional and backward edges, and the errors that it catches."""

    def arrow(target: str) -> str:
        return f"{'→' if target in forward else '↺'} {_short(graph.nodes[target])}"

    if node.split is Split.RACE:
        yield "the first event wins"
    for edge in node.edges:
        if edge.when is not None:
            yield f"{arrow(edge.to)} if {_text(edge.when)}"
        elif edge.default or edge.to not in forward:
            yield arrow(edge.to) + (" otherwise" if edge.default else "")
    for catch in node.catches:
        codes = "any error" if "*" in catch.codes else listed(catch.codes, _NAMES_SHOWN)
        yield f"{arrow(catch.to)} on {codes}" if catch.to else f"catches {codes}"
