"""Draws a directed graph as `git log --graph` does: one row for each node, with lines that run downwards.

    ●       load
    ├─●     clean
    ● │     count
    ■─╯     report

Nothing follows a square. A line stands for all the nodes that it still leads to, so a wide split or join takes
few columns.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

LANES_MAX: Final = 10  # more lines cannot be followed by eye
_MERGE_FROM: Final = 3  # lines with the same targets stay apart in the first lanes, which saves rows

Lanes = list[frozenset[str]]  # the nodes that each lane leads to; empty for a free lane


@dataclass(frozen=True, slots=True)
class Row:
    node: str | None  # None: the row only joins two lines
    cells: str
    below: str  # the lines that continue to the next row


def ordered(successors: Mapping[str, Sequence[str]], starts: Sequence[str] = ()) -> dict[str, list[str]]:
    """Returns the nodes in drawing order, each with its successors except those that close a loop."""
    targets = {target for following in successors.values() for target in following}
    forward = _without_loops(successors, [*starts, *(node for node in successors if node not in targets), *successors])
    waiting = dict.fromkeys(successors, 0)
    for following in forward.values():
        for target in following:
            waiting[target] += 1
    ready = [node for node in reversed(forward) if not waiting[node]]
    found: dict[str, list[str]] = {}
    while ready:  # depth first, which keeps each branch together
        node = ready.pop()
        found[node] = forward[node]
        for target in reversed(forward[node]):
            waiting[target] -= 1
            if not waiting[target]:
                ready.append(target)
    return found


def _without_loops(successors: Mapping[str, Sequence[str]], roots: Sequence[str]) -> dict[str, list[str]]:
    """Returns the graph without the edges that close a loop in a depth-first search from `roots`."""
    forward: dict[str, list[str]] = {}
    path: dict[str, Iterator[str]] = {}

    def enter(node: str) -> None:
        """Pushes a node onto the search path, unless it was visited before."""
        if node not in forward:
            forward[node], path[node] = [], iter(dict.fromkeys(successors[node]))

    for root in roots:
        enter(root)
        while path:
            node = next(reversed(path))
            if (target := next(path[node], None)) is None:
                del path[node]
            elif target not in path:
                forward[node].append(target)
                enter(target)
    return forward


def draw(forward: Mapping[str, Sequence[str]]) -> list[Row] | None:
    """Returns rows of equal width for a result of `ordered`, or None if it needs more than `LANES_MAX` lanes."""
    lanes: Lanes = []
    rows: list[Row] = []
    for node, targets in forward.items():
        incoming = [at for at, lane in enumerate(lanes) if node in lane]
        for at in incoming:
            lanes[at] -= {node}
        free = [at for at in (*incoming, *range(len(lanes))) if not lanes[at]]
        column = free[0] if free else len(lanes)
        if column >= LANES_MAX:
            return None
        lanes += [frozenset()] * (column + 1 - len(lanes))
        cells = _cells(lanes, column, "●" if targets else "■", incoming)
        lanes[column] = frozenset(targets)
        rows.append(Row(node, cells, _cells(lanes)))
        same = [at for at, lane in enumerate(lanes) if lane and lane == lanes[column]]
        if len(same) > 1 and same[-1] >= _MERGE_FROM:
            lanes[same[-1]] = frozenset()
            rows.append(Row(None, _cells(lanes, same[-2], "├", same[-1:]), _cells(lanes)))
    width = 2 * len(lanes) - 1
    return [Row(row.node, row.cells.ljust(width), row.below.ljust(width)) for row in rows]


def _cells(lanes: Lanes, column: int = -1, mark: str = "", joined: Collection[int] = ()) -> str:
    """Draws one row, in which the `joined` lanes lead to the `mark` in `column`."""
    left, right = min((column, *joined)), max((column, *joined))
    cells = []
    for at, lane in enumerate(lanes):
        if at == column:
            cell = mark
        elif at in joined:
            cell = ("├┼┤" if lane else "╰┴╯")[0 if at == left else 2 if at == right else 1]
        else:
            cell = "│" if lane else "─" if left < at < right else " "
        cells.append(cell + ("─" if left <= at < right else " "))
    return "".join(cells).rstrip()
