"""Pages, selectors, prefixes and watches over a replicated state; no gRPC involved."""

from __future__ import annotations

import base64
import json
from contextlib import aclosing
from dataclasses import dataclass
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cloudless.api.v1 import spec_pb2
from cloudless.api.v1.control_pb2 import ListOptions
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.core import schemas
from cloudless.coordinator.core.commands import (
    ApplyPlan,
    CreateToken,
    DeleteWorkload,
    PlannedReplica,
    PutWorkload,
)
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import log_entry, machine
from cloudless.coordinator.rpc.call import Call, Principal
from cloudless.coordinator.rpc.records import listing, watching
from cloudless.coordinator.rpc.records.collection import REPLICAS, TOKENS, WORKLOADS
from cloudless.coordinator.rpc.records.listing import cluster_wide
from cloudless.coordinator.store.watch import Batch
from cloudless.core.model import JoinToken, Role, RoleBinding
from cloudless.core.rules import defaults
from cloudless.core.spec import Container, Metadata, WorkloadSpec
from cloudless.errors import CloudlessError, InvalidArgument, NotFound


class History:
    """A state, the batches that produced it, and a watch that ends with the last batch."""

    def __init__(self) -> None:
        self.state = State.empty("fabric.example")
        self.index = 0
        self.batches: list[Batch[State]] = []

    def do(self, command: Any) -> None:
        self.index += 1
        entry = log_entry.encode(log_entry.Entry(schemas.SCHEMA, "", 1_000 + self.index, "user/a", command))
        applied = machine.apply(self.state, entry, index=self.index, term=1, strict=True)
        assert applied.result.accepted, applied.result
        self.state = applied.state
        self.batches.append(Batch(self.index, applied.changes, applied.events, applied.state))

    def let_go(self) -> None:
        """Drops states that no watcher needs, as the feed does."""
        self.batches = [Batch(batch.index, batch.changes, batch.events, None) for batch in self.batches]

    def put(self, namespace: str, name: str, **labels: str) -> None:
        metadata, spec = defaults.apply(
            Metadata(name, namespace, labels), WorkloadSpec(containers=(Container(name="c", image="i"),))
        )
        self.do(PutWorkload(metadata, spec))

    @property
    def snapshot(self) -> Any:
        @dataclass
        class Snapshot:
            state: State
            index: int

        return Snapshot(self.state, self.index)

    def watch(self, from_index: int) -> Any:
        return Watch(self, from_index)


class Watch:
    def __init__(self, history: History, from_index: int) -> None:
        self.history = history
        self.index = from_index
        self.closed = False

    def __aiter__(self) -> Watch:
        return self

    async def __anext__(self) -> Batch:
        later = [batch for batch in self.history.batches if batch.index > self.index]
        if not later:
            raise StopAsyncIteration
        self.index = later[0].index
        return later[0]

    def close(self) -> None:
        self.closed = True


def _call(*bindings: RoleBinding) -> Call:
    principal = Principal("user", "alice", "spiffe://f/user/alice", 0, bindings=bindings)
    return Call("/m", None, False, False, {}, principal=principal)


VIEWER = _call(RoleBinding(Role.VIEWER, "*"))


def _render(record: Any) -> Any:
    return to_proto(record.metadata, spec_pb2.Metadata)


def _page(history: History, query: listing.Query[Any], size: int, token: str) -> listing.Page:
    return listing.page(WORKLOADS, history.snapshot, query, ListOptions(page_size=size, page_token=token), _render)


def _keys(history: History, options: ListOptions, call: Call = VIEWER) -> list[str]:
    """All pages, one after the other."""
    found: list[str] = []
    token = ""
    while True:
        page = _page(history, listing.query(call, options), options.page_size, token)
        found += [f"{item.namespace}/{item.name}" for item in page.items]
        token = page.next_page_token
        if not token:
            return found
        assert len(page.items) == options.page_size


@given(names=st.sets(st.tuples(st.sampled_from(["a", "b"]), st.integers(0, 40)), max_size=40), size=st.integers(1, 9))
def test_pages_together_are_the_whole_list_in_order(names: set[tuple[str, int]], size: int) -> None:
    history = History()
    for namespace, number in names:
        history.put(namespace, f"w{number}")
    expected = ["/".join(key) for key in sorted((namespace, f"w{number}") for namespace, number in names)]
    assert _keys(history, ListOptions(all_namespaces=True, page_size=size)) == expected


def test_page_continues_after_the_last_key_despite_changes() -> None:
    history = History()
    for name in ("a", "c", "e", "g"):
        history.put("default", name)
    query = listing.query(VIEWER, ListOptions())
    first = _page(history, query, 2, "")
    history.do(DeleteWorkload("default", "c"))  # the key that the page token points to
    history.put("default", "b")
    history.put("default", "f")
    second = _page(history, query, 2, first.next_page_token)
    assert [item.name for item in second.items] == ["e", "f"]
    assert second.revision == first.revision == 4, "a watch from this revision sees every change between the pages"


def test_page_token_is_valid_only_for_its_query() -> None:
    history = History()
    for number in range(4):
        history.put("default", f"w{number}")
    page = _page(history, listing.query(VIEWER, ListOptions()), 2, "")
    other = listing.query(VIEWER, ListOptions(label_selector="app=web"))
    for query, token in [(other, page.next_page_token), (listing.query(VIEWER, ListOptions()), "AAAA"), (other, "é")]:
        with pytest.raises(InvalidArgument) as caught:
            _page(history, query, 2, token)
        assert caught.value.reason == "BadPageToken"


@given(st.text(max_size=60))
def test_no_page_token_breaks_the_decoder(token: str) -> None:
    reasons = []
    try:
        listing.decode_token(token, WORKLOADS, "")
    except CloudlessError as error:
        reasons.append(error.reason)
    assert set(reasons) <= {"BadPageToken"}


@pytest.mark.parametrize(
    "fields",
    [
        ["workload", "", 1, "a"],
        ["workload", "", 1, ["a"]],
        ["workload", "", 1, ["a", 2]],
        ["workload", "", 1, ["a", "b", "c"]],
        ["workload", "", 2**63, ["a", "b"]],
        ["workload", "", -1, ["a", "b"]],
        ["workload", "", True, ["a", "b"]],
        ["node", "", 1, "a"],
        ["workload", "other", 1, ["a", "b"]],
        {"workload": 1},
        "workload",
    ],
)
def test_forged_page_token_is_refused(fields: Any) -> None:
    token = base64.urlsafe_b64encode(json.dumps(fields).encode()).decode().rstrip("=")
    with pytest.raises(InvalidArgument) as caught:
        listing.decode_token(token, WORKLOADS, "")
    assert caught.value.reason == "BadPageToken"


def test_large_objects_make_short_pages() -> None:
    history = History()
    for number in range(100):
        history.do(
            PutWorkload(
                Metadata(f"w{number:03}", "default", annotations={"note": "x" * 60_000}),
                WorkloadSpec(containers=(Container(name="c", image="i"),)),
            )
        )
    query = listing.query(VIEWER, ListOptions())
    token, sizes, names = "", [], []
    while True:
        page = _page(history, query, 500, token)
        sizes.append(sum(item.ByteSize() for item in page.items))
        names += [item.name for item in page.items]
        token = page.next_page_token
        if not token:
            break
    assert names == [f"w{number:03}" for number in range(100)]
    assert len(sizes) == 2
    assert max(sizes) <= listing.PAGE_BYTES_MAX


@pytest.mark.parametrize("size", [-1, 1001])
def test_page_sizes_have_bounds(size: int) -> None:
    with pytest.raises(InvalidArgument) as caught:
        listing.page(TOKENS, History().snapshot, cluster_wide(), ListOptions(page_size=size), _render)
    assert caught.value.reason == "BadPageSize"


def test_selectors_and_namespaces_filter() -> None:
    history = History()
    history.put("default", "a", app="web")
    history.put("default", "b", app="db")
    history.put("other", "c", app="web")
    assert _keys(history, ListOptions()) == ["default/a", "default/b"]
    assert _keys(history, ListOptions(namespace="other")) == ["other/c"]
    assert _keys(history, ListOptions(label_selector="app=web", all_namespaces=True)) == ["default/a", "other/c"]
    mine = _call(RoleBinding(Role.OPERATOR, "other"))
    assert _keys(history, ListOptions(all_namespaces=True), mine) == ["other/c"], (
        "the list has only what the caller may see"
    )


def test_ids_by_unique_prefix() -> None:
    history = History()
    for name in ("jt-aa1", "jt-aa2", "jt-b"):
        history.do(CreateToken(JoinToken(id=name, node_pattern="*", max_uses=1, expires_at_ms=10**9)))
    assert listing.by_prefix(TOKENS, history.state, "jt-b").id == "jt-b"
    assert listing.by_prefix(TOKENS, history.state, "jt-aa1").id == "jt-aa1"
    with pytest.raises(InvalidArgument) as ambiguous:
        listing.by_prefix(TOKENS, history.state, "jt-a")
    assert ambiguous.value.reason == "AmbiguousPrefix"
    assert "jt-aa1, jt-aa2" in ambiguous.value.message
    for missing in ("x", ""):
        with pytest.raises(NotFound):
            listing.by_prefix(TOKENS, history.state, missing)


def test_exact_lookup_refuses_a_prefix() -> None:
    """A script that removes pi-1 a second time must not remove pi-10."""
    history = History()
    for name in ("pi-10", "pi-2", "pi-20", "pi-21", "pi-22"):
        history.do(CreateToken(JoinToken(id=name, node_pattern="*", max_uses=1, expires_at_ms=10**9)))
    assert listing.exact(TOKENS, history.state, "pi-2").id == "pi-2"
    for text, remedy in (
        ("pi-1", "did you mean 'pi-10'? Give its whole name"),
        ("pi-", "did you mean 'pi-10', 'pi-2', 'pi-20' or another one? Give its whole name"),
        ("x", ""),
        ("", ""),
    ):
        with pytest.raises(NotFound) as missing:
            listing.exact(TOKENS, history.state, text)
        assert (missing.value.reason, missing.value.remedy) == ("TokenNotFound", remedy)


async def _watched(history: History, options: ListOptions, *, from_revision: int, until: int = 0) -> list[Any]:
    store: Any = history
    out: list[Any] = []
    query = listing.query(VIEWER, options)
    async for message in watching.watch(store, WORKLOADS, query, from_revision=from_revision):
        if isinstance(message, watching.Present):
            out.append((message.item.metadata.name, message.revision))
        elif isinstance(message, watching.Gone):
            out.append(("-" + message.key[1], message.revision))
        else:
            out.append(("synced", message.revision))
            for _ in range(until):  # what happens while the watch is open
                history.put("default", f"later{_}", app="web")
    return out


async def test_watch_from_zero_sends_existing_items_then_changes() -> None:
    history = History()
    history.put("default", "b", app="web")
    history.put("default", "a", app="web")
    history.put("other", "x", app="web")
    assert await _watched(history, ListOptions(), from_revision=0, until=1) == [
        ("a", 0),
        ("b", 0),
        ("synced", 3),
        ("later0", 4),
    ]


async def test_a_resumed_watch_sends_the_changes_after_its_revision() -> None:
    history = History()
    history.put("default", "a", app="web")
    history.put("default", "b", app="web")
    history.do(DeleteWorkload("default", "a"))
    assert await _watched(history, ListOptions(), from_revision=1) == [("b", 2), ("-a", 3)]


async def test_resumed_watch_converges_after_its_states_were_dropped() -> None:
    history = History()
    for name in ("kept", "changed", "deleted", "back"):
        history.put("default", name, app="web")
    history.put("default", "changed", app="db")
    history.do(DeleteWorkload("default", "deleted"))
    history.do(DeleteWorkload("default", "back"))
    history.put("default", "back", app="web")
    for from_revision in range(1, history.index):
        whole = await _watched(history, ListOptions(label_selector="app=web"), from_revision=from_revision)
        history.let_go()
        without = await _watched(history, ListOptions(label_selector="app=web"), from_revision=from_revision)
        known = {"kept", "changed", "deleted", "back"}  # the keys that the watcher may already have
        for seen in (whole, without):
            shown = set(known)
            for name, _ in seen:
                shown = shown - {name[1:]} if name.startswith("-") else shown | {name}
            assert {"kept", "back"} <= shown, (from_revision, seen)
            gone = {name[1:] for name, _ in seen if name.startswith("-")}
            assert gone >= {n for n in ("changed", "deleted") if from_revision < (5 if n == "changed" else 6)}
        assert [revision for _, revision in without] == sorted(revision for _, revision in without)


async def test_object_that_stops_matching_is_reported_as_deleted() -> None:
    history = History()
    history.put("default", "a", app="web")
    history.put("default", "b", app="web")
    history.put("default", "a", app="db")
    assert await _watched(history, ListOptions(label_selector="app=web"), from_revision=1) == [("b", 2), ("-a", 3)]


async def test_object_that_never_matched_is_not_reported() -> None:
    history = History()
    history.put("default", "a", app="db")
    history.put("default", "b", app="web")
    history.do(DeleteWorkload("default", "a"))
    history.put("other", "c", app="web")
    history.do(DeleteWorkload("other", "c"))
    seen = await _watched(history, ListOptions(label_selector="app=web"), from_revision=1)
    assert [name for name, _ in seen] == ["b"]


async def test_interrupted_watch_resumes_without_missing_items() -> None:
    history: Any = History()
    history.put("default", "web", app="web")
    replicas = tuple(PlannedReplica(f"web-{number}", 1) for number in range(3))
    history.do(ApplyPlan("default", "web", replicas=replicas))
    everything = {replica.replica_id for replica in replicas}

    async def told(from_revision: int, most: int) -> tuple[set[str], int]:
        seen, revision = set(), from_revision
        async with aclosing(watching.watch(history, REPLICAS, cluster_wide(), from_revision=from_revision)) as messages:
            async for message in messages:
                revision = message.revision
                if isinstance(message, watching.Present):
                    seen.add(message.item.id)
                if len(seen) == most:
                    break
        return seen, revision

    for from_revision in (0, 1):
        for most in (1, 2, 3):
            before, revision = await told(from_revision, most)
            after, _ = await told(revision, 99)
            assert before | after == everything, (from_revision, most)
            assert len(before) == most


async def test_a_negative_revision_is_refused() -> None:
    with pytest.raises(InvalidArgument):
        await _watched(History(), ListOptions(), from_revision=-1)
