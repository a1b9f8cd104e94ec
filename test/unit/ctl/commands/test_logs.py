"""`logs -f` across a reconnect: no line is lost, and lines that are recognizable as duplicates are dropped."""

from __future__ import annotations

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cloudless.ctl.commands.logs.resume import OverlapFilter
from cloudless.errors import Unavailable
from cloudless.testing.control import Control
from cloudless.testing.ctl import Ctl

LINES = [b"line %d\n" % number for number in range(20)]


def chunks(lines: list[bytes], size: int) -> list[bytes]:
    return [b"".join(lines[at : at + size]) for at in range(0, len(lines), size)]


@pytest.mark.parametrize("size", [1, 3, 100])
@pytest.mark.parametrize("overlap", [0, 1, 7, 10])
def test_resume_drops_overlapping_lines(size: int, overlap: int) -> None:
    tail = OverlapFilter(timestamps=False)
    shown = b"".join(tail.new(chunk) for chunk in chunks(LINES[:10], 4))
    tail.resume()
    shown += b"".join(tail.new(chunk) for chunk in chunks(LINES[10 - overlap :], size))
    assert shown == b"".join(LINES)


def test_resume_repeats_lines_when_no_overlap_is_found() -> None:
    tail = OverlapFilter(timestamps=False)
    tail.new(b"".join(LINES[5:10]))
    tail.resume()
    assert tail.new(b"".join(LINES)) == b"".join(LINES)


def test_resume_survives_a_disconnect_during_the_overlap() -> None:
    tail = OverlapFilter(timestamps=False)
    tail.new(b"".join(LINES[:10]))
    tail.resume()
    assert tail.new(b"".join(LINES[4:8])) == b""
    tail.resume()
    assert tail.new(b"".join(LINES[2:12])) == b"".join(LINES[10:12])


def stamped(second: float, text: bytes) -> bytes:
    return b"2027-01-15T08:00:%06.3fZ %s\n" % (second, text)


def test_timestamps_are_printed_only_on_request() -> None:
    data = stamped(1, b"one") + stamped(2, b"two") + b"no time\n"
    assert OverlapFilter(timestamps=True).new(data) == data
    assert OverlapFilter(timestamps=False).new(data) == b"one\ntwo\nno time\n"
    tail = OverlapFilter(timestamps=False)
    assert tail.new(stamped(1, b"half")[:-1]) == b""
    assert tail.end() == b"half"
    assert tail.end() == b""


def test_resume_tolerates_small_timestamp_differences() -> None:
    tail = OverlapFilter(timestamps=False)
    tail.new(stamped(1.2, b"tick") + stamped(2.2, b"tack"))
    tail.resume()
    assert tail.new(stamped(1.25, b"tick") + stamped(2.1, b"tack") + stamped(3.2, b"tick")) == b"tick\n"


@given(
    st.lists(st.sampled_from([b"a", b"b"]), max_size=12),
    st.lists(st.sampled_from([b"a", b"b"]), max_size=12),
    st.integers(0, 12),
    st.integers(1, 5),
)
def test_resume_never_drops_new_lines(before: list[bytes], after: list[bytes], overlap: int, size: int) -> None:
    """The lines are identical, and the interruption is long."""
    tail = OverlapFilter(timestamps=True)
    old = [stamped(number, text) for number, text in enumerate(before)]
    new = [stamped(20 + number, text) for number, text in enumerate(after)]
    for line in old:
        tail.new(line)
    tail.resume()
    again = [*old[len(old) - min(overlap, len(old)) :], *new]
    shown = b"".join(tail.new(chunk) for chunk in chunks(again, size))
    assert shown.endswith(b"".join(new))


def break_after(control: Control, lines: int) -> None:
    """A scripted agent sends each line in two messages."""
    control.proxy.fail("Logs", Unavailable("the coordinator stops", reason="ShuttingDown"), after=2 * lines)


def _ctl(control: Control, tmp_path: Path) -> Ctl:
    ctl = Ctl(control, tmp_path)
    control.add_node("n1")
    manifest = (
        "apiVersion: cloudless.dev/v1\nkind: Workload\nmetadata: {name: web}\n"
        "spec: {containers: [{name: web, image: nginx}]}\n"
    )
    assert ctl("apply", "-f", "-", stdin=manifest.encode()).code == 0
    control.script.logs["web-00000"] = b"".join(LINES)
    return ctl


@pytest.mark.parametrize("arguments", [(), ("--prefix",)])
def test_follow_resumes_after_disconnects(control: Control, tmp_path: Path, arguments: tuple[str, ...]) -> None:
    ctl = _ctl(control, tmp_path)
    for lines in (5, 0, 12):
        break_after(control, lines)
    done = ctl("logs", "-f", "web-00000", *arguments)
    assert done.code == 0, done.err
    prefix = "[web-00000] " if arguments else ""
    assert done.out == "".join(prefix + line.decode() for line in LINES)
    requests = [request for name, request, _ in control.proxy.calls if name == "Logs"]
    assert [request.since_ms > 0 for request in requests] == [False, True, True, True]


def test_logs_without_follow_are_not_resumed(control: Control, tmp_path: Path) -> None:
    ctl = _ctl(control, tmp_path)
    break_after(control, 5)
    assert ctl("logs", "web-00000").code == Unavailable.exit_code
    control.proxy.fail("Logs", Unavailable("node n1 is not connected", reason="NodeUnreachable"))
    assert ctl("logs", "-f", "web-00000").code == Unavailable.exit_code
