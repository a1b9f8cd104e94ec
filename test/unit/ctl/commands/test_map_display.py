"""What `map` shows of slow items, of a failed item's files, and of a halt."""

import os
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from cloudless.batch.model import COLLECTING, MapResult, MapSummary, RunningItem
from cloudless.ctl.commands.map.display import Display, status_line

SLOW = [RunningItem("videos/of/last/summer/a b.mov", "pi", 75.0), RunningItem("b.mov", "laptop", 1.0)]


def display_with(notes, now_ms=lambda: 0):
    app = Mock(note=notes.append, namespace="lab", environment={}, context=Mock(namespace="default"))
    app.clock.monotonic_ms, app.settings.flags = now_ms, {}
    return Display(app, keeps=False)


def test_the_bar_names_slow_items_and_estimates_no_time_for_stragglers():
    waiting = status_line(MapSummary("b", 10, succeeded=4, slowest=SLOW), 1.0, "")
    assert waiting.endswith("4/10  1.0/s  6s left  slowest: ...f/last/summer/a b.mov (pi, 1m15s)")
    ending = status_line(MapSummary("b", 10, succeeded=8, slowest=SLOW), 1.0, "")
    assert ending.endswith("8/10  2 running  slowest: ...f/last/summer/a b.mov (pi, 1m15s)")


def test_earlier_results_do_not_shorten_the_time_that_is_left():
    now_ms = Mock(return_value=0)
    display = display_with([], now_ms)
    display._progress = Mock()
    for seconds, succeeded, activity in ((0, 0, COLLECTING), (1, 900, ""), (51, 950, "")):
        now_ms.return_value = seconds * 1000
        display.activity(MapSummary("b", 1000, succeeded=succeeded), activity)
    assert display._progress.show.call_args.args[0].endswith("950/1000  1.0/s  50s left")


def test_the_command_that_follows_an_item_is_told_once_when_one_is_slow():
    display = display_with(notes := [])
    for slowest in (SLOW[1:], SLOW, SLOW):
        display.activity(MapSummary("map-1", 10, slowest=slowest), "")
    command = "cloudlessctl logs batch/map-1 'videos/of/last/summer/a b.mov' -f -n lab"
    assert notes == [f"note: `{command}` follows the output of the slowest item"]


def test_a_failure_shows_at_once_and_an_equal_one_only_by_its_name():
    failed = [
        MapResult(name, "pi", error="it exited with status 1", code="ExitStatus", last_lines=(line,))
        for name, line in (("a.jpg", "bad a.jpg"), ("b.jpg", "bad b.jpg"), ("c.jpg", "other"))
    ]
    display = display_with(notes := [])
    for failure in failed:
        display.result(failure)
    assert notes[1::2] == ["    bad a.jpg", "    other"]
    display.report(MapSummary("b", 3, failed=failed))
    assert notes[4:] == ["failed like a.jpg: b.jpg", "0 of 3 items done in 1s, 3 failed"]


@pytest.mark.parametrize(
    ("typed", "redirection", "answer"), [(b"y", "", True), (b"", "", False), (b"y", "2>/dev/null", None)]
)
def test_a_question_is_asked_at_the_terminal_although_stdin_is_a_pipe(typed, redirection, answer, tmp_path):
    (tmp_path / "ask.py").write_text(
        "from unittest.mock import Mock\n"
        "from cloudless.ctl.terminal.questions import answer_at_terminal\n"
        "print(answer_at_terminal(Mock(), 'Send?', is_cancelled=bool), input())\n"
    )
    keyboard, terminal = os.openpty()
    os.write(keyboard, typed + b"\n")
    line = f"echo input | {sys.executable} {tmp_path}/ask.py {redirection}"
    done = subprocess.run(
        ["setsid", "-cw", "sh", "-c", line], stdin=terminal, stderr=terminal, stdout=subprocess.PIPE, check=True
    )
    os.close(keyboard)
    os.close(terminal)
    assert done.stdout.decode() == f"{answer} input\n"


def test_the_report_of_a_halted_batch_has_the_cause_and_the_files_of_a_failure():
    failed = [MapResult("a", "pi", directory=Path("out/a"), error="it wrote 9Mi; raise --scratch")]
    display = display_with(notes := [])
    display.result(failed[0])
    display.report(MapSummary("b", 5, succeeded=1, failed=failed, halted="1 item failed"))
    assert notes == [
        "failed: a: it wrote 9Mi on pi; raise --scratch",
        "    its files: out/a",
        "1 of 5 items done in 1s, 1 failed",
        "1 item failed, so 3 items did not run or finish",
    ]
