"""`events -w` after an interruption that was too long to resume from the last event."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from cloudless.api.v1 import control_pb2
from cloudless.ctl.client import watch
from cloudless.ctl.commands.events import watch_events
from cloudless.ctl.resources import Query
from cloudless.errors import Unavailable
from cloudless.testing.ctl import Ctl


def test_watch_shows_events_missed_during_a_disconnect(
    ctl: Ctl, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The coordinator also answers Compacted after installing a snapshot, when it still has the events. Resuming from
    the present would silently skip them."""
    control = ctl.control
    asked: list[Any] = []

    def happen(*names: str) -> None:
        for name in names:
            control.emit("cluster.found", f"node/{name}", "connected")

    def follow(client: object, method: object, request: Any, *, on_relist: Any = int, **_: Any) -> Iterator[Any]:
        yield control_pb2.WatchEventsResponse(event=control.events[-1])
        happen("n2", "n3")
        control.proxy.fail("ListEvents", Unavailable("no connection"))
        on_relist()
        asked.append((request(0).from_index, control.events[-3].index))  # nothing is skipped
        on_relist()
        asked.append((request(0).from_index, control.revision))
        happen("n4")
        yield control_pb2.WatchEventsResponse(event=control.events[-1])
        on_relist()

    monkeypatch.setattr(watch, "follow", follow)
    happen("n0", "n1")
    watch_events(ctl.app(), Query(namespace="", all_namespaces=True), control.revision, shown=(), format="name")
    shown = capsys.readouterr()
    assert [line.split("/")[-1] for line in shown.out.splitlines()] == [f"{e.index}.0" for e in control.events[-4:]]
    assert [from_index for from_index, _ in asked] == [expected for _, expected in asked]
    assert shown.err == ""


def test_watch_warns_when_missed_events_are_no_longer_retained(
    ctl: Ctl, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def follow(*_: object, on_relist: Any = int, **__: Any) -> Iterator[Any]:
        yield from ()
        ctl.control.emit("cluster.found", "node/n9", "connected")
        on_relist()

    monkeypatch.setattr(watch, "follow", follow)
    watch_events(ctl.app(), Query(namespace="default"), 1, shown=(), format="name")
    assert "may be missing" in capsys.readouterr().err
