"""Formats a scheduling decision: the candidates' scores and the nodes that were filtered out."""

import re
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from cloudless.core.syntax import quantity
from cloudless.ctl.output import table
from cloudless.ctl.output.times import instant
from cloudless.ctl.resources.cells import rough_bytes, rough_cpu
from cloudless.ctl.resources.describe import pair
from cloudless.wording import counted

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2

NODES_SHOWN: Final = 8


def placement(decision: types_pb2.PlacementDecision) -> Iterator[str]:
    """Yields the decision in one line, each candidate's score breakdown, and why the other nodes were filtered out."""
    yield pair("decision", decision.summary or (f"on {decision.node_id}" if decision.node_id else "none yet"))
    if decision.decided_at_ms:
        yield pair(
            "decided", f"{instant(decision.decided_at_ms)}, {counted(decision.nodes_considered, 'node')} considered"
        )
    terms = list(dict.fromkeys(term.name for candidate in decision.candidates for term in candidate.terms))
    if decision.candidates:
        yield "scores (each term is value x weight; a penalty is subtracted):"
        cells = []
        for candidate in decision.candidates:
            by_name = {term.name: term for term in candidate.terms}
            chosen = "chosen" if candidate.node_id == decision.node_id else ""
            cells.append(
                [candidate.node_id, f"{candidate.total:.3f}", *(_term(by_name.get(name)) for name in terms), chosen]
            )
        header = ["NODE", "TOTAL", *(name.upper().replace("_", " ") for name in terms), ""]
        yield from (f"  {line}" for line in table.layout(header, cells))
    rejections = [entry for entry in decision.rejections if entry.node_count or entry.node_ids]  # the others only wait
    if rejections:
        yield "ruled out:"
        for rejection in rejections:
            shown = ", ".join(rejection.node_ids[:NODES_SHOWN])
            count = max(rejection.node_count, len(rejection.node_ids))
            more = f" and {count - NODES_SHOWN} more" if count > NODES_SHOWN else ""
            yield f"  {rejection.filter}: {_rough(rejection.reason)} ({counted(count, 'node')}: {shown}{more})"


def _rough(text: str) -> str:
    """Rounds quantities as in tables: `23.5Gi` for `24684092Ki`, `1.9` for `1900m`."""
    return re.sub(r"\b\d{4,12}(?:m|[KMG]i)\b", lambda found: _rough_quantity(found[0]), text, flags=re.ASCII)


def _rough_quantity(text: str) -> str:
    """Rounds a quantity for display, as CPU if it ends in `m` and as bytes otherwise."""
    if text.endswith("m"):
        return rough_cpu(quantity.parse_cpu(text))
    return rough_bytes(quantity.parse_bytes(text))


def _term(term: types_pb2.ScoreTerm | None) -> str:
    """Formats a score term as its value times its weight, or "-" for None."""
    return f"{term.value:.2f}x{term.weight:.2f}" if term is not None else "-"
