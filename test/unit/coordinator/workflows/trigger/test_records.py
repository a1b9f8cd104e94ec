"""The stored format of the records of triggers. Lines of the golden file never change; new formats are appended."""

from __future__ import annotations

from pathlib import Path

import pytest

from cloudless.coordinator.workflows.triggers import records
from cloudless.coordinator.workflows.triggers.records import BackfillState, Receiver, Reprocess, TimerState

GOLDEN = Path(__file__).parents[4] / "golden" / "trigger-records-1.txt"
SAMPLES = (
    records.ScheduleState("0 3 * * * UTC", 1, 2, (3, 4), 5, "Missed", "user/ann", 6),
    records.TimerStates({'start cycle "R/PT1H"': TimerState(1, 2, 3), "once": TimerState(4, None)}),
    records.Backfill(
        *(1, "@daily", "UTC", 2, 3, 4, 5, Reprocess.FAILED, 6, "{}", "user/ann", "r", 7),
        *(BackfillState.FAILED, (8,), 9, 10, 11, "why"),
    ),
    records.Write("load", 1, 2, 3, ("a",), ("b",), ("c",)),
    records.Envelope("paid", "k", 1, "user/ann", "trace", (2, 3), ("a",), ("b",)),
    records.Receipt(1, 2, "r", (Receiver("a", 3, started=True),), buffered=True),
)


def test_stored_records_are_read_as_they_were_written() -> None:
    lines = GOLDEN.read_text().splitlines()
    assert tuple(records.decode(line, type(each)) for line, each in zip(lines, SAMPLES, strict=True)) == SAMPLES


def test_an_unknown_format_is_refused() -> None:
    with pytest.raises(ValueError, match="does not know"):
        records.decode("2{}", records.ScheduleState)
