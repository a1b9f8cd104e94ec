"""Defines the tail of a failed container's output, as a node reports it and the coordinators store it."""

from __future__ import annotations

from typing import Final

from cloudless.core.quick import quick_frozen

LINES_MAX: Final = 50
TEXT_BYTES_MAX: Final = 4096
ITEMS_PER_CALL: Final = 32


@quick_frozen
class LastLines:
    """Holds the tail of one container's output. The fields are the columns of an on-disk table: only append."""

    namespace: str = ""
    replica_id: str = ""
    container: str = ""
    workload: str = ""
    node_id: str = ""
    reason: str = ""
    exit_code: int = 0
    text: str = ""
    saved_at_ms: int = 0


def text_of(output: str) -> str:
    """Returns the last whole lines within the limits, or the end of a longer line."""
    lines = output.encode(errors="surrogateescape").decode(errors="replace").rstrip().split("\n")[-LINES_MAX:]
    data = "\n".join(lines).encode()
    if len(data) > TEXT_BYTES_MAX:
        data = data[-TEXT_BYTES_MAX - 1 :].partition(b"\n")[2] or data[-TEXT_BYTES_MAX:]
    return data.decode(errors="ignore")
