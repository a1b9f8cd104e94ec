"""Read consistency: which calls wait for a read barrier or are retried, and how callers learn coordinator addresses."""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from cloudless.coordinator.rpc.access import API
from cloudless.coordinator.rpc.call import Call, Principal, Signature
from cloudless.coordinator.rpc.interceptors.consistency import Consistency
from cloudless.coordinator.rpc.interceptors.member_hints import MemberHints
from cloudless.coordinator.rpc.method import READ
from cloudless.coordinator.rpc.registry import METHODS
from cloudless.errors import (
    CloudlessError,
    Conflict,
    InvalidArgument,
    NotFound,
    PermissionDenied,
    Unauthenticated,
    Unavailable,
)
from cloudless.identity.channel import COORDINATORS_NOW_TRAILER, addresses_digest

READS = {name for name, method in METHODS.items() if method.consistency is READ}
GET = "/cloudless.api.v1.NodeService/GetNode"
UPDATE = "/cloudless.api.v1.NodeService/UpdateNode"
CONNECT = "/cloudless.api.v1.SessionService/Connect"


class FakeStore:
    def __init__(self, *, leading: bool = False, leader: bool = True) -> None:
        self.leading = leading
        self.leader = leader
        self.barriers = 0

    async def read_barrier(self) -> int:
        if not self.leader:
            raise Unavailable("no leader", reason="NoLeader")
        self.barriers += 1
        return 1


def call(method: str, *, streaming: bool = False, **metadata: str) -> Call:
    return Call(
        method=method,
        context=None,
        request_streaming=streaming,
        response_streaming=streaming,
        metadata={key.replace("_", "-"): value for key, value in metadata.items()},
    )


ALICE = Principal("user", "alice", "", 0)


async def ask(
    store: FakeStore,
    made: Call,
    *failures: CloudlessError,
    authenticated: bool = True,
    known: Callable[[Call], Principal] = lambda call: ALICE,
) -> tuple[str, int]:
    """Returns the response and the number of handler calls, of which the first ones fail. `known`: whether the caller
    is known before any barrier."""
    asked = 0
    waiting = list(failures)

    async def proceed(passed: Call, request: Any) -> str:
        nonlocal asked
        asked += 1
        if authenticated:
            passed.principal = ALICE
        if waiting:
            raise waiting.pop(0)
        return "answer"

    return await Consistency(METHODS, store, known)(Signature(made.method), proceed)(made, None), asked


async def test_reads_wait_and_writes_do_not() -> None:
    for leading in (True, False):
        store = FakeStore(leading=leading)
        assert await ask(store, call(GET)) == ("answer", 1)
        assert store.barriers == 1
        assert await ask(store, call(UPDATE)) == ("answer", 1)
        assert store.barriers == 1


@pytest.mark.parametrize("reason", ["UserRevoked", "CertificateExpired", "NodeRemoved", "WrongTrustDomain"])
async def test_unauthenticated_caller_causes_no_barrier(reason: str) -> None:
    def refuse(call: Call) -> Principal:
        raise Unauthenticated("no", reason=reason)

    store = FakeStore()
    with pytest.raises(Unauthenticated) as caught:
        await ask(store, call(GET), known=refuse)
    assert (caught.value.reason, store.barriers) == (reason, 0)


async def test_node_calling_a_user_rpc_causes_no_barrier() -> None:
    store, denied = FakeStore(), PermissionDenied("no", reason="NotForThisCaller")
    with pytest.raises(PermissionDenied):
        await ask(store, call(GET), denied, known=lambda call: Principal("node", "n1", "", 0))
    assert store.barriers == 0


@pytest.mark.parametrize("method", sorted(name for name in READS if "node" in METHODS[name].access.kinds))
async def test_a_node_waits_for_the_barrier_in_a_read_that_is_meant_for_nodes(method: str) -> None:
    store = FakeStore()
    await ask(store, call(method), known=lambda call: Principal("node", "n1", "", 0))
    assert store.barriers == (0 if METHODS[method].own_barrier else 1)


async def test_unknown_user_gets_no_leader_error_without_a_leader() -> None:
    """A restarted coordinator has an empty state until it hears from a leader."""
    unknown = Unauthenticated("who?", reason="UserUnknown")
    stale = call(GET, cloudless_consistency="stale")
    with pytest.raises(Unavailable) as caught:
        await ask(FakeStore(leader=False), stale, unknown, authenticated=False)
    assert caught.value.reason == "NoLeader"
    assert "cluster doctor" in caught.value.remedy
    assert await ask(FakeStore(), stale, unknown, authenticated=False) == ("answer", 2)
    with pytest.raises(Unauthenticated):
        await ask(FakeStore(leading=True), stale, unknown, authenticated=False)


async def test_user_unknown_to_local_state_reads_after_the_barrier() -> None:
    def unknown(call: Call) -> Principal:
        raise Unauthenticated("who?", reason="UserUnknown")

    store = FakeStore()
    assert await ask(store, call(GET), known=unknown) == ("answer", 1)
    assert store.barriers == 1


async def test_stale_reads_need_no_leader() -> None:
    store = FakeStore(leader=False)
    assert await ask(store, call(GET, cloudless_consistency="stale")) == ("answer", 1)
    for given in ({}, {"cloudless_consistency": "linearizable"}):
        with pytest.raises(Unavailable) as caught:
            await ask(store, call(GET, **given))
        assert caught.value.reason == "NoLeader"
        assert "--stale" in caught.value.remedy
    with pytest.raises(InvalidArgument) as wrong:
        await ask(store, call(GET, cloudless_consistency="newest"))
    assert wrong.value.reason == "BadConsistency"


@pytest.mark.parametrize(
    ("refusal", "again"),
    [
        (NotFound("no such workload"), True),
        (Unauthenticated("who?", reason="UserUnknown"), True),
        (Unauthenticated("who?", reason="NodeRemoved"), True),
        (PermissionDenied("no", reason="RoleRequired"), True),
        (Unauthenticated("too old", reason="CertificateExpired"), False),
        (PermissionDenied("no", reason="NotForThisCaller"), False),
        (Conflict("it changed"), False),
    ],
)
async def test_follower_retries_after_a_barrier_if_a_refusal_may_be_stale(refusal: CloudlessError, again: bool) -> None:
    store = FakeStore()
    if again:
        assert await ask(store, call(UPDATE), refusal) == ("answer", 2)
        assert store.barriers == 1
        with pytest.raises(type(refusal)):
            await ask(store, call(UPDATE), refusal, refusal)
    else:
        with pytest.raises(type(refusal)):
            await ask(store, call(UPDATE), refusal)
        assert store.barriers == 0
    with pytest.raises(type(refusal)):
        await ask(FakeStore(leading=True), call(UPDATE), refusal)


async def test_stream_is_retried_only_before_it_begins() -> None:
    unknown = Unauthenticated("who?", reason="NodeRemoved")
    assert await ask(FakeStore(), call(CONNECT, streaming=True), unknown, authenticated=False) == ("answer", 2)
    with pytest.raises(NotFound):
        await ask(FakeStore(), call(CONNECT, streaming=True), NotFound("gone"))


def test_every_get_list_and_watch_is_declared_as_a_read() -> None:
    ours = {method for method in METHODS if method.startswith(API)}
    silent = {method for method in ours if method.rpartition("/")[2].startswith(("Get", "List", "Watch"))} - READS
    # These need no leader: they report the coordinators' status, or let a node continue its work.
    assert silent == {
        "/cloudless.api.v1.AuthorityService/GetTrustBundle",
        "/cloudless.api.v1.ClusterService/GetStatus",
        "/cloudless.api.v1.ClusterService/GetMove",
        "/cloudless.api.v1.ClusterService/ListCoordinators",
        "/cloudless.api.v1.SessionService/GetImportedImage",
        "/cloudless.api.v1.SessionService/GetPullCredentials",
        "/cloudless.api.v1.SessionService/GetSecretData",
    }


class Context:
    def __init__(self) -> None:
        self.trailers: Any = None

    def set_trailing_metadata(self, trailers: Any) -> None:
        self.trailers = trailers


async def test_caller_with_outdated_coordinator_addresses_gets_the_current_ones() -> None:
    there = SimpleNamespace(addresses=("a:1", "b:2"))
    hints = MemberHints(lambda: there.addresses)

    async def told(known: str | None) -> Any:
        context = Context()
        made = call(GET, **({} if known is None else {"cloudless_coordinators": known}))
        made.context = context

        async def proceed(passed: Call, request: Any) -> str:
            return "answer"

        assert await hints(Signature(GET), proceed)(made, None) == "answer"
        return context.trailers

    assert await told(None) is None
    assert await told(addresses_digest(["b:2", "a:1"])) is None
    assert await told(addresses_digest(["a:1"])) == ((COORDINATORS_NOW_TRAILER, "a:1,b:2"),)
    there.addresses = ("a:1", "c:3")
    assert await told(addresses_digest(["b:2", "a:1"])) == ((COORDINATORS_NOW_TRAILER, "a:1,c:3"),)
    there.addresses = ()
    assert await told("other") is None
