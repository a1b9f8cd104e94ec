"""`logs` through `ReadLogs`: prefixes, gaps, and resuming a broken stream."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from cloudless.api.v1 import types_pb2
from cloudless.api.v1.replica_log_pb2 import ReadLogsRequest, ReadLogsResponse
from cloudless.ctl.arguments import ago_ms
from cloudless.ctl.commands.logs.command import LogReader, request_of
from cloudless.ctl.commands.logs.search import Search
from cloudless.errors import CloudlessError, Unavailable


def response(*lines: tuple[str, int], **fields) -> ReadLogsResponse:
    """A line is its replica and its number."""
    sent = [{"replica_id": replica, "time_ms": 50_000 + n, "position": n, "text": str(n)} for replica, n in lines]
    return ReadLogsResponse(lines=sent, **fields)


def search(request: ReadLogsRequest, *streams: list) -> tuple[int, list[ReadLogsRequest], list[str]]:
    """The exit status, the requests and the notes."""
    waiting, asked, notes = list(streams), [], []

    def messages():
        for each in waiting.pop(0):
            if isinstance(each, Exception):
                raise each
            yield each

    def stream(service, method, request):
        asked.append(ReadLogsRequest.FromString(request.SerializeToString()))
        return messages(), lambda: None

    clock = SimpleNamespace(now_ms=lambda: 60_000)
    app = SimpleNamespace(client=SimpleNamespace(stream=stream), clock=clock, note=notes.append)
    status = Search(app, request, prefix=None, timestamps=False, as_json=False, with_container=False).run()
    return status, asked, notes


def test_a_followed_stream_resumes_without_repeating_or_losing_lines(capfd) -> None:
    first = [response(("a", 1), ("a", 2), caught_up=True), Unavailable("the coordinator is gone")]
    second = [response(("b", 1), ("a", 1), ("a", 2), ("a", 3))]
    status, asked, _ = search(ReadLogsRequest(workload="web", follow=True, tail_lines=2), first, second)
    assert (status, capfd.readouterr().out) == (0, "1\n2\n[b] 1\n[a] 3\n")
    assert (asked[1].HasField("tail_lines"), asked[1].since_time_ms) == (False, 40_002)


def test_only_an_incomplete_result_fails() -> None:
    for incomplete, word in ((False, "warning"), (True, "error")):
        gap = {"replica_id": "a", "node_id": "n2", "message": "it is gone", "incomplete": incomplete}
        status, _, notes = search(ReadLogsRequest(workload="web"), [response(gaps=[gap])])
        assert (bool(status), notes[0]) == (incomplete, f"{word}: logs of a on node n2: it is gone")


@pytest.mark.parametrize(("lines", "incomplete"), [([("a", 1)], False), ([("a", 1)], True), ([], False)])
def test_the_archive_stands_in_for_the_node_of_a_replica(lines: list, incomplete: bool) -> None:
    notes, asked = [], []

    def messages(method, request):
        if method == "Logs":
            raise Unavailable("node n2 is not connected", reason="NodeNotConnected")
        asked.append((request.replica_id, request.container, request.tail_lines, request.since_time_ms))
        yield response(*lines, gaps=[{"replica_id": "a", "message": "it is gone", "incomplete": incomplete}])

    client = SimpleNamespace(stream=lambda _, method, request: (messages(method, request), lambda: None))
    clock = SimpleNamespace(now_ms=lambda: 60_000, monotonic_ms=lambda: 0)
    app, replica = SimpleNamespace(client=client, clock=clock, note=notes.append), types_pb2.Replica(id="a")
    request = request_of(replica, container="main", follow=False, tail=5)
    request.since_ms = 20_000
    reader = LogReader(app, replica, request, archived=True)
    assert list(reader.chunks(stamped=True)) == [b"1970-01-01T00:00:50.001Z 1\n"] * len(lines)
    assert asked == [("a", "main", 5, 40_000)]
    stands_in = bool(lines) and not incomplete
    assert (reader.error is None, notes) == (stands_in, ["warning: logs of a: it is gone"] * bool(lines))


def test_a_start_in_the_future_is_refused() -> None:
    assert ago_ms("1970-01-01T00:01:01Z", "--since", now_ms=60_000) == 1, "clocks differ"
    with pytest.raises(CloudlessError, match="in the future"):
        ago_ms("2099-01-01T00:00", "--since", now_ms=60_000)
