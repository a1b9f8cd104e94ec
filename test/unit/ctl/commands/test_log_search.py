"""`logs` through `ReadLogs`: prefixes, gaps, and resuming a broken stream."""

from __future__ import annotations

from types import SimpleNamespace

from cloudless.api.v1.replica_log_pb2 import ReadLogsRequest, ReadLogsResponse
from cloudless.ctl.commands.logs.search import Search
from cloudless.errors import Unavailable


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
