"""Watches and logs across breaks that a real fabric produces only rarely. The coordinator's side is scripted."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from cloudless.api.v1 import control_pb2 as pb
from cloudless.client import Stream, _events, _replicas
from cloudless.client._calls.stream import run
from cloudless.client._collection import Collection
from cloudless.core.model import Workload
from cloudless.errors import Compacted, PermissionDenied, ResourceExhausted, Unavailable
from cloudless.resources import WORKLOAD


class Script:
    """A transport that gives each call the next response, and each stream the next list of messages and errors."""

    closed = False
    addresses = ("c1", "c2", "c3")

    def __init__(self, *responses: Any) -> None:
        self._responses = iter(responses)
        self.opened: list[Any] = []

    def call(self, *_: Any, **__: Any) -> Any:
        return next(self._responses)

    def stream(self, service: str, method: str, request: Any, **_: Any) -> tuple[Iterator[Any], Any]:
        self.opened.append(
            request if isinstance(request, Iterator) else request.FromString(request.SerializeToString())
        )

        def messages(script: list[Any]) -> Iterator[Any]:
            for each in script:
                if isinstance(each, Exception):
                    raise each
                yield each

        return messages(next(self._responses)), lambda: None


def present(name: str, generation: int = 1, revision: int = 0) -> Any:
    workload = {"metadata": {"name": name, "namespace": "default"}, "generation": generation}
    return pb.WatchWorkloadsResponse(workload=workload, revision=revision)


def gone(name: str, revision: int) -> Any:
    return pb.WatchWorkloadsResponse(deleted_namespace="default", deleted_name=name, revision=revision)


def synced(revision: int) -> Any:
    return pb.WatchWorkloadsResponse(synced=True, revision=revision)


def test_a_watch_that_lists_again_reports_the_difference() -> None:
    script = Script(
        [present("a"), present("b"), present("c"), synced(5), present("d", revision=6), Unavailable("broke")],
        [present("d", revision=6), gone("never-seen", 7), Compacted("too old")],
        [present("a"), Unavailable("broke while listing")],
        [present("c", 2), present("d"), present("e"), synced(20), gone("d", 21), PermissionDenied("revoked")],
    )
    stream = Stream(script, Collection(WORKLOAD, Workload, "default").watch(None, False, "", None))
    changes = [next(stream) for _ in range(9)]
    assert [f"{each.type} {each.object.metadata.name}" for each in changes] == [
        *("added a", "added b", "added c", "added d"),
        *("modified c", "added e", "deleted a", "deleted b", "deleted d"),
    ]
    with pytest.raises(PermissionDenied):
        next(stream)
    assert [request.from_revision for request in script.opened] == [0, 6, 0, 0]


def listed(revision: int, *indexes: int) -> Any:
    return pb.ListEventsResponse(revision=revision, events=[{"index": index} for index in indexes])


def test_events_resume_within_an_entry_and_catch_up_from_the_list() -> None:
    script = Script(
        listed(3, 2),
        [pb.WatchEventsResponse(event={"index": 4}), Unavailable("broke")],
        [pb.WatchEventsResponse(event={"index": 4, "sequence": 1}), Compacted("too old")],
        listed(9, 2, 4, 8),
        [Compacted("too old")],
        listed(30, 25, 26),
    )
    stream = Stream(script, _events.watch({}, 10, None))
    events = [next(stream) for _ in range(4)]
    assert [(each.index, each.sequence) for each in events] == [(2, 0), (4, 0), (4, 1), (8, 0)]
    with pytest.raises(Compacted, match="may be missing"):
        next(stream)
    assert [(each.from_index, each.HasField("from_sequence")) for each in script.opened] == [
        (3, False),
        (4, True),
        (9, False),
    ]


def logs(script: Script) -> Stream[bytes]:
    return Stream(script, _replicas.logs("r", "default", container="", follow=True, tail_lines=1, previous=False))


def test_a_log_resumes_at_its_position_and_warns_of_a_gap() -> None:
    script = Script(
        [pb.LogsResponse(data=b"a", position=7), Unavailable("broke")],
        [pb.LogsResponse(data=b"b", position=20, missed_bytes=12)],
    )
    with pytest.warns(UserWarning, match="12 bytes"):
        assert list(logs(script)) == [b"a", b"b"]
    assert [(each.from_position, each.tail_lines) for each in script.opened] == [(0, 1), (7, -1)]


def test_a_log_without_positions_fails_instead_of_repeating() -> None:
    with pytest.raises(Unavailable):
        list(logs(Script([pb.LogsResponse(data=b"a"), Unavailable("broke")])))


def test_the_output_of_exec_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_replicas, "OUTPUT_BYTES_MAX", 3)
    script = Script([pb.ExecResponse(stdout=b"ab"), pb.ExecResponse(stderr=b"cd"), pb.ExecResponse(exit_code=0)])
    with pytest.raises(ResourceExhausted):
        run(script, _replicas.execute("r", "default", ["yes"], container="", stdin=b"", timeout_s=None))
