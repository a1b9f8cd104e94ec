"""The lines of a drawn graph connect exactly the nodes that its edges do."""

from __future__ import annotations

import random

from cloudless.ctl.output import rails


def read(rows: list[rails.Row]) -> set[tuple[str, str]]:
    """The edges that a reader finds by following the lines."""
    edges: set[tuple[str, str]] = set()
    lanes: dict[int, set[str]] = {}  # the nodes from which the line in each column comes
    for row in rows:
        joined = [at for at, cell in enumerate(row.cells) if cell in "├┼┤╰┴╯"]
        sources = {source for at in joined for source in lanes[at]}
        lanes = {at: lane for at, lane in lanes.items() if row.cells[at] not in "╰┴╯"}
        if row.node is None:
            lanes[joined[0]] = sources
            continue
        column = max(row.cells.find("●"), row.cells.find("■"))
        edges |= {(source, row.node) for source in sources | lanes.pop(column, set())}
        if row.cells[column] == "●":
            lanes[column] = {row.node}
        assert set(lanes) == {at for at, cell in enumerate(row.below) if cell == "│"}
    assert not lanes
    return edges


def test_random_graphs_with_loops() -> None:
    rng, loops = random.Random(1), 0
    for _ in range(300):
        names = [str(number) for number in range(rng.randint(1, 10))]
        successors = {name: rng.sample(names, rng.randint(0, min(3, len(names)))) for name in names}
        forward = rails.ordered(successors)
        order = list(forward)
        assert sorted(order) == names
        kept = {(source, target) for source, targets in forward.items() for target in targets}
        for source, targets in successors.items():
            for target in targets:
                assert ((source, target) in kept) == (order.index(source) < order.index(target))
                loops += (source, target) not in kept
        assert read(rails.draw(forward)) == kept
    assert loops


def test_a_wide_split_and_join_is_narrow_and_a_long_chain_needs_no_recursion() -> None:
    middle = [f"m{number}" for number in range(500)]
    rows = rails.draw(rails.ordered({"first": middle, **{name: ["last"] for name in middle}, "last": []}))
    assert (len(rows[0].cells), len(read(rows))) == (7, 1000)
    assert len(rails.ordered({str(number): [str((number + 1) % 5000)] for number in range(5000)})) == 5000


def test_graph_with_too_many_lanes_is_not_drawn() -> None:
    names = [f"{number:02}" for number in range(20)]
    assert rails.draw({**{name: [f"end{name}"] for name in names}, **{f"end{name}": [] for name in names}}) is None
