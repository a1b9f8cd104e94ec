"""Access rules: the table covers every RPC, and each row is enforced."""

from __future__ import annotations

import asyncio
import dataclasses
import gc
import importlib
import pkgutil
import weakref
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from grpc._cython import cygrpc
from grpc_health.v1 import health_pb2
from grpc_reflection.v1alpha import reflection_pb2

from cloudless.api import v1
from cloudless.api.v1 import control_pb2
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc import server
from cloudless.coordinator.rpc.access import Scope
from cloudless.coordinator.rpc.call import Call, Principal, Signature
from cloudless.coordinator.rpc.interceptors import authentication
from cloudless.coordinator.rpc.interceptors.authentication import Authentication, issued_at_ms
from cloudless.coordinator.rpc.interceptors.authorization import Authorization
from cloudless.coordinator.rpc.pipeline import Proceed
from cloudless.coordinator.rpc.registry import METHODS, OPEN_METHODS, SERVICERS
from cloudless.core.model import Coordinator, Node, Role, RoleBinding, User
from cloudless.errors import CloudlessError, InvalidArgument, PermissionDenied, Unauthenticated
from cloudless.identity.channel import SERVER_OPTIONS
from cloudless.identity.csr import CertificateInfo, read_certificate
from cloudless.identity.spiffe import SpiffeId
from cloudless.testing.identity import Fabric

DAY_MS = 24 * 3_600_000
STORAGE_SERVICES = {"StorageService", "S3GatewayService", "ObjectService", "VolumeTaskService"}
HOLDER_CALLS = {"PollRepair", "FinishRepair", "GetChunkDigests", "CompareChunks", "ReportChunks"}
HOLDER_CALLS |= {"BeginBucketSnapshot", "ReportBucketSnapshot"}


def every_rpc() -> list[Any]:
    generated = [module.name for module in pkgutil.iter_modules(v1.__path__) if module.name.endswith("_pb2")]
    files = (*(importlib.import_module(f"{v1.__name__}.{name}") for name in generated), health_pb2, reflection_pb2)
    return [
        method for file in files for service in file.DESCRIPTOR.services_by_name.values() for method in service.methods
    ]


def path(method: Any) -> str:
    return f"/{method.containing_service.full_name}/{method.name}"


def test_every_rpc_is_declared() -> None:
    rows = {*METHODS, *OPEN_METHODS}
    missing = [path(method) for method in every_rpc() if path(method) not in rows]
    assert missing == ["/grpc.health.v1.Health/List"]  # gRPC's own servicer lacks it, so it is not served
    assert rows <= {path(method) for method in every_rpc()}, "every row belongs to an RPC"


def test_no_rpc_is_declared_twice() -> None:
    assert sum(len(servicer.methods) for servicer in SERVICERS) == len(METHODS)


def test_an_rpc_without_a_declaration_gets_no_handler() -> None:
    tokens = next(servicer for servicer in SERVICERS if servicer.service.name == "TokenService")
    declared, *undeclared = tokens.by_path
    bound = dataclasses.replace(tokens, methods=tokens.methods[:1]).bind(tokens.create(None))
    assert bound.service(SimpleNamespace(method=declared)) is not None
    assert [bound.service(SimpleNamespace(method=name)) for name in undeclared] == [None, None]


def test_nothing_but_enrolment_and_health_is_open() -> None:
    services = {name.rpartition("/")[0] for name in OPEN_METHODS}
    assert services == {"/cloudless.api.v1.EnrollmentService", "/grpc.health.v1.Health"}


def test_each_access_rule_can_read_the_namespace_of_its_request() -> None:
    by_path = {path(method): method for method in every_rpc()}
    for name, declared in METHODS.items():
        rule = declared.access
        if rule.scope in (Scope.NAMED, Scope.VISIBLE):
            message = by_path[name].input_type._concrete_class()
            namespaces = rule.namespaces(message)
            assert namespaces is not None
            wide = name.endswith(("/PutPolicy", "/DeletePolicy"))  # without a namespace, it applies to the whole fabric
            assert set(namespaces) <= ({"*"} if wide else {"default"}), name


class Clock:
    def __init__(self, now_ms: int) -> None:
        self.ms = now_ms

    def now_ms(self) -> int:
        return self.ms

    def monotonic_ms(self) -> int:
        return self.ms


class World:
    """Authentication and authorisation over a state that the test changes."""

    def __init__(self) -> None:
        self.state = State.empty("fabric.example")
        self.clock = Clock(10 * DAY_MS)
        self.authentication = Authentication(trust_domain="fabric.example", state=lambda: self.state, clock=self.clock)
        self.authorization = Authorization(METHODS, self.authentication, state=lambda: self.state, clock=self.clock)

    def user(self, *bindings: RoleBinding, name: str = "alice", revoked: bool = False) -> Principal:
        self.state = self.state.with_user(User(name=name, bindings=bindings, revoked=revoked))
        return self.authentication.principal(self.certificate("user", name))

    def certificate(self, kind: str, name: str, *, key: str = "k1", **times: int) -> CertificateInfo:
        start = times.get("not_before_ms", self.clock.ms - 5 * 60_000)
        end = times.get("expires_at_ms", self.clock.ms + DAY_MS)
        return CertificateInfo(SpiffeId("fabric.example", kind, name), key, "1", start, end)

    async def call(self, principal: Principal, method: str, request: Any = None, *, streaming: bool = False) -> str:
        call = Call(method, None, False, streaming, {}, principal=principal)

        async def handler(call: Call, request: Any) -> str:
            return "done"

        return str(await self.authorized(call, request, handler))

    async def authorized(self, call: Call, request: Any, handler: Proceed) -> Any:
        method = Signature(call.method, call.request_streaming, call.response_streaming)
        return await self.authorization(method, handler)(call, request)

    async def refusal(self, principal: Principal, method: str, request: Any = None) -> PermissionDenied:
        with pytest.raises(PermissionDenied) as caught:
            await self.call(principal, method, request)
        return caught.value


API = "/cloudless.api.v1."
VIEWER, OPERATOR, ADMIN = Role.VIEWER, Role.OPERATOR, Role.ADMIN


@pytest.mark.parametrize(
    ("method", "request_", "needed"),
    [
        ("NodeService/ListNodes", control_pb2.ListNodesRequest(), (VIEWER, "*")),
        ("NodeService/Ping", control_pb2.PingRequest(), (VIEWER, "*")),
        ("NodeService/DiagnoseNetwork", control_pb2.DiagnoseNetworkRequest(), (VIEWER, "*")),
        ("NodeService/UpdateNode", control_pb2.UpdateNodeRequest(), (ADMIN, "*")),
        ("NodeService/RemoveNode", control_pb2.RemoveNodeRequest(), (ADMIN, "*")),
        ("TokenService/CreateToken", control_pb2.CreateTokenRequest(), (ADMIN, "*")),
        ("UserService/PutUser", control_pb2.PutUserRequest(), (ADMIN, "*")),
        ("WorkloadService/GetWorkload", control_pb2.GetWorkloadRequest(namespace="a"), (VIEWER, "a")),
        ("WorkloadService/GetWorkload", control_pb2.GetWorkloadRequest(), (VIEWER, "default")),
        ("WorkloadService/ScaleWorkload", control_pb2.ScaleWorkloadRequest(namespace="a"), (OPERATOR, "a")),
        ("WorkloadService/Logs", control_pb2.LogsRequest(namespace="a"), (OPERATOR, "a")),
        ("EventService/ListEvents", control_pb2.ListEventsRequest(namespace="a"), (VIEWER, "a")),
    ],
)
async def test_role_grants_access_only_in_its_namespace(method: str, request_: Any, needed: Any) -> None:
    role, namespace = needed
    order = [VIEWER, OPERATOR, ADMIN]
    for held in order:
        for where in ("*", namespace, "elsewhere"):
            world = World()
            alice = world.user(RoleBinding(held, where))
            allowed = order.index(held) >= order.index(role) and where in ("*", namespace)
            if allowed:
                assert await world.call(alice, API + method, request_) == "done"
            else:
                denied = await world.refusal(alice, API + method, request_)
                assert denied.reason == "RoleRequired"
                assert f"role {role} or higher" in denied.message, "the error names the required role"
                assert ("every namespace" if namespace == "*" else f"namespace {namespace}") in denied.message


async def test_cached_authorization_is_not_reused_for_another_caller_or_namespace() -> None:
    async def handler(call: Call, request: Any) -> str:
        return "done"

    async def get(principal: Principal, namespace: str) -> Any:
        call = Call(method.name, None, False, False, {}, principal=principal)
        return await authorize(call, control_pb2.GetWorkloadRequest(namespace=namespace))

    world, method = World(), Signature(API + "WorkloadService/GetWorkload")
    authorize = world.authorization(method, handler)
    alice = world.user(RoleBinding(VIEWER, "a"))
    for principal, namespace in ((alice, "b"), (world.user(name="bob"), "a"), (world.user(), "a")):
        assert await get(alice, "a") == await get(alice, "a") == "done"
        for _ in range(2):
            with pytest.raises(PermissionDenied):
                await get(principal, namespace)


async def test_a_batch_needs_the_role_in_each_namespace_that_it_names() -> None:
    world = World()
    alice = world.user(RoleBinding(OPERATOR, "a"))
    request = control_pb2.ApplyWorkloadsRequest()
    request.workloads.add().metadata.namespace = "a"
    assert await world.call(alice, API + "WorkloadService/ApplyWorkloads", request) == "done"
    request.workloads.add().metadata.namespace = "b"
    denied = await world.refusal(alice, API + "WorkloadService/ApplyWorkloads", request)
    assert "namespace b" in denied.message


async def test_a_list_of_all_namespaces_needs_a_role_in_at_least_one() -> None:
    world = World()
    request = control_pb2.ListWorkloadsRequest(options=control_pb2.ListOptions(all_namespaces=True))
    assert await world.call(world.user(RoleBinding(VIEWER, "a")), API + "WorkloadService/ListWorkloads", request)
    await world.refusal(world.user(name="bob"), API + "WorkloadService/ListWorkloads", request)


async def test_each_kind_of_caller_has_its_services_and_no_others() -> None:
    world = World()
    world.state = world.state.with_node(Node(id="n1", public_key_sha256="k1"))
    world.state = world.state.with_coordinator(Coordinator(id="c2"))
    callers = {
        "node": world.authentication.principal(world.certificate("node", "n1")),
        "coordinator": world.authentication.principal(world.certificate("coordinator", "c2")),
        "user": world.user(RoleBinding(ADMIN, "*")),
    }
    for method in METHODS:
        if "/cloudless." not in method:
            continue
        allowed = {"SessionService": {"node"}, "ReplicaTokenService": {"node"}, "MemberService": {"coordinator"}}.get(
            method.split("/")[1].rpartition(".")[2], {"user"}
        )
        if method.split("/")[1].rpartition(".")[2] in STORAGE_SERVICES or method.rpartition("/")[2] in HOLDER_CALLS:
            allowed = {"node"}
        if method.endswith(("/GetStepInput", "/ReportStepResult", "/SaveStepLogs", "/SaveLastLines", "/AppendLogs")):
            allowed = {"node"}
        if method.endswith(("/ExchangeItems", "/UseReplicaArtifact", "/GetStepCheckpoint", "/SaveStepCheckpoint")):
            allowed = {"node"}
        if method.endswith(("/CopyRelease", "/CopyUsageHistory", "/UseLocalArtifact")):
            allowed = {"coordinator"}
        if ".SiteService/" in method:
            allowed = {"node"}
        if method.endswith("/ListCoordinators"):
            allowed = {"node", "user"}
        if method.endswith("/GetStatus"):  # a member reads its acknowledged index there
            allowed = {"coordinator", "user"}
        if METHODS[method].access.kinds <= {"secrettoken", "anonymous"}:  # not open to every certificate
            allowed = set()
        for kind, caller in callers.items():
            if kind not in allowed:
                assert (await world.refusal(caller, method)).reason == "NotForThisCaller"
            elif kind != "user":
                assert await world.call(caller, method) == "done"


async def test_undeclared_method_is_refused_to_everyone() -> None:
    world = World()
    admin = world.user(RoleBinding(ADMIN, "*"))
    assert (await world.refusal(admin, API + "Future/Call")).reason == "NotForThisCaller"


def _unauthenticated(world: World, certificate: CertificateInfo) -> str:
    with pytest.raises(Unauthenticated) as caught:
        world.authentication.principal(certificate)
    return caught.value.reason


def test_invalid_certificates_are_unauthenticated_with_a_reason() -> None:
    world = World()
    assert _unauthenticated(world, world.certificate("user", "nobody")) == "UserUnknown"
    assert _unauthenticated(world, world.certificate("node", "n1")) == "NodeRemoved"
    world.state = world.state.with_user(User(name="bob", revoked=True))
    assert _unauthenticated(world, world.certificate("user", "bob")) == "UserRevoked"
    late = world.certificate("user", "alice", expires_at_ms=world.clock.ms)
    assert _unauthenticated(world, late) == "CertificateExpired"
    stranger = CertificateInfo(SpiffeId("other.example", "user", "alice"), "k", "1", 0, world.clock.ms + 1)
    assert _unauthenticated(world, stranger) == "WrongTrustDomain"


class Context:
    """The context of a call with this certificate."""

    def __init__(self, text: str) -> None:
        self.pem = text.encode()

    def invocation_metadata(self) -> tuple[()]:
        return ()

    def auth_context(self) -> dict[str, list[bytes]]:
        return {"x509_pem_cert": [self.pem]}


def test_cached_principal_is_rechecked_after_a_state_change_or_expiry(monkeypatch: pytest.MonkeyPatch) -> None:
    world = World()
    alice, node = world.certificate("user", "alice"), world.certificate("node", "n1")
    monkeypatch.setattr(authentication, "read_certificate", {b"alice": alice, b"n1": node}.__getitem__)
    caller, context = world.authentication.caller, Context("alice")
    with pytest.raises(Unauthenticated):
        caller(context)
    world.user(RoleBinding(ADMIN, "a"))
    first = caller(context)
    assert (first.may(ADMIN, "a"), caller(context)) == (True, first)
    world.user(RoleBinding(VIEWER, "b"))
    assert (caller(context).may(ADMIN, "a"), caller(context).may(VIEWER, "b")) == (False, True)
    before = world.state
    world.user(revoked=False, name="bob")
    world.state = world.state.with_user(User(name="alice", revoked=True))
    for _ in range(2):
        with pytest.raises(Unauthenticated, match="revoked"):
            caller(context)
    world.state = before
    assert caller(context).name == "alice"
    world.clock.ms = alice.expires_at_ms
    for _ in range(2):
        with pytest.raises(Unauthenticated, match="expired"):
            caller(context)
    world.clock.ms -= 1
    world.state = world.state.with_node(Node(id="n1", public_key_sha256="k1"))
    assert caller(Context("n1")).name == "n1"
    world.state = before
    with pytest.raises(Unauthenticated, match="not a member"):
        caller(Context("n1"))


def test_certificates_that_expired_are_forgotten(monkeypatch: pytest.MonkeyPatch) -> None:
    """Simulates a year of ten nodes, each of which gets a new certificate daily."""
    world = World()
    for name in range(10):
        world.state = world.state.with_node(Node(id=f"n{name}", public_key_sha256="k1"))
    monkeypatch.setattr(
        authentication, "read_certificate", lambda pem: world.certificate("node", pem.decode().partition(" ")[0])
    )

    for day in range(365):
        for name in range(10):
            assert world.authentication.caller(Context(f"n{name} {day}")).name == f"n{name}"
        world.clock.ms += DAY_MS
    assert len(world.authentication._known) < 300


def test_the_certificate_of_an_earlier_device_of_that_name_is_refused() -> None:
    world = World()
    before = world.certificate("node", "n1", key="old")
    world.clock.ms += 3_600_000
    world.state = world.state.with_node(Node(id="n1", public_key_sha256="new", enrolled_at_ms=world.clock.ms))
    assert _unauthenticated(world, before) == "CertificateSuperseded"
    assert world.authentication.principal(world.certificate("node", "n1", key="new")).name == "n1"
    world.clock.ms += 3_600_000
    rotated = world.certificate("node", "n1", key="rotated")  # by renewal; the log may already hold a later key
    assert world.authentication.principal(rotated).name == "n1"


async def test_streams_of_a_replaced_device_end_even_if_its_removal_was_missed() -> None:
    world = World()
    world.state = world.state.with_node(Node(id="n1", public_key_sha256="old", enrolled_at_ms=world.clock.ms))
    earlier = world.authentication.principal(world.certificate("node", "n1", key="old"))
    stream = Stream(world, earlier, API + "SessionService/Connect", None)
    await stream.began.wait()
    watcher = asyncio.create_task(world.authorization.watch_streams(interval_s=0.01))
    world.clock.ms += 60_000
    world.state = world.state.with_node(Node(id="n1", public_key_sha256="new", enrolled_at_ms=world.clock.ms))
    assert (await stream.refusal()).reason == "CertificateSuperseded"
    watcher.cancel()


async def test_a_removed_coordinator_is_refused_and_its_streams_end() -> None:
    world = World()
    assert world.authentication.principal(world.certificate("coordinator", "c2")).name == "c2", (
        "an unknown coordinator is accepted, because the log may lag"
    )
    world.state = world.state.with_coordinator(Coordinator(id="c2"))
    member = world.authentication.principal(world.certificate("coordinator", "c2"))
    stream = Stream(world, member, API + "MemberService/Observe", None)
    await stream.began.wait()
    watcher = asyncio.create_task(world.authorization.watch_streams(interval_s=0.01))
    world.state = world.state.with_coordinator(Coordinator(id="c2", removed=True))
    assert (await stream.refusal()).reason == "CoordinatorRemoved"
    watcher.cancel()
    assert _unauthenticated(world, world.certificate("coordinator", "c2")) == "CoordinatorRemoved"


@pytest.mark.parametrize("ttl_ms", [3_000, 60_000, 3_600_000, DAY_MS])
def test_issue_time_is_derived_from_the_certificate(tmp_path: Any, ttl_ms: int) -> None:
    fabric = Fabric(tmp_path / "ca")
    credentials = fabric.member("node", "n1", ttl_ms=ttl_ms)
    info = read_certificate(credentials.chain_pem)
    assert abs(issued_at_ms(info) - fabric.clock.now_ms()) < 2_000


class Stream:
    """A call on a stream that lasts until it is cancelled."""

    def __init__(self, world: World, principal: Principal, method: str, request: Any) -> None:
        self.began = asyncio.Event()
        self.cleaned_up = False
        call = Call(method, None, False, True, {}, principal=principal)
        self.task = asyncio.create_task(self._run(world, call, request))

    async def _run(self, world: World, call: Call, request: Any) -> None:
        await world.authorized(call, request, self._handler)

    async def _handler(self, call: Call, request: Any) -> None:
        self.began.set()
        try:
            await asyncio.Event().wait()
        finally:
            self.cleaned_up = True

    async def refusal(self) -> CloudlessError:
        with pytest.raises(CloudlessError) as caught:
            await asyncio.wait_for(self.task, 60)
        assert self.cleaned_up
        return caught.value


WATCH = API + "WorkloadService/WatchWorkloads"


async def test_open_stream_ends_when_its_caller_loses_access() -> None:
    world = World()
    request = control_pb2.WatchWorkloadsRequest()
    bindings = (RoleBinding(VIEWER, "default"),)
    revoked = Stream(world, world.user(*bindings, name="bob"), WATCH, request)
    demoted = Stream(world, world.user(*bindings, name="carol"), WATCH, request)
    stays = Stream(world, world.user(*bindings, name="dave"), WATCH, request)
    for stream in (revoked, demoted, stays):
        await stream.began.wait()
    world.user(name="bob", revoked=False)
    world.state = world.state.with_user(User(name="bob", revoked=True))
    world.state = world.state.with_user(User(name="carol"))
    world.authorization.check_streams()
    assert (await revoked.refusal()).reason == "UserRevoked"
    assert (await demoted.refusal()).reason == "RoleRequired"
    assert not stays.task.done()
    stays.task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await stays.task


async def test_node_stream_outlives_its_first_certificate_after_a_renewal() -> None:
    world = World()
    end = world.clock.ms + 60_000
    world.state = world.state.with_node(Node(id="n1", public_key_sha256="k1", certificate_expires_at_ms=end))
    node = world.authentication.principal(world.certificate("node", "n1", expires_at_ms=end))
    stream = Stream(world, node, API + "SessionService/Connect", None)
    await stream.began.wait()
    renewed = Node(id="n1", public_key_sha256="k1", certificate_expires_at_ms=end + 60_000)
    world.state = world.state.with_node(renewed)
    world.clock.ms = end + 1
    world.authorization.check_streams()
    await asyncio.sleep(0)
    assert not stream.task.done()
    world.clock.ms = end + 60_000
    world.authorization.check_streams()
    assert (await stream.refusal()).reason == "CertificateExpired"


async def test_an_ended_stream_leaves_no_reference_cycles() -> None:
    """Its call counts as open while anything refers to it, and a coordinator rarely runs a full garbage collection."""
    world = World()
    alice, request = world.user(RoleBinding(VIEWER, "default")), control_pb2.WatchWorkloadsRequest()
    began = asyncio.Event()
    calls: list[weakref.ref[Call]] = []

    async def handler(call: Call, request: Any) -> None:
        began.set()
        await asyncio.Event().wait()

    async def serve() -> str:
        call = Call(WATCH, None, False, True, {}, principal=alice)
        calls.append(weakref.ref(call))
        try:
            await world.authorized(call, request, handler)
        except Unauthenticated as refusal:
            return refusal.reason
        return ""

    gc.collect()
    gc.disable()
    try:
        serving = asyncio.create_task(serve())
        await began.wait()
        world.state = world.state.with_user(User(name="alice", revoked=True))
        world.authorization.check_streams()
        assert await serving == "UserRevoked"
        assert [call() for call in calls] == [None]
    finally:
        gc.enable()


async def test_stream_watcher_ends_the_stream_of_a_revoked_user() -> None:
    world = World()
    stream = Stream(world, world.user(RoleBinding(VIEWER, "default")), WATCH, control_pb2.WatchWorkloadsRequest())
    await stream.began.wait()
    watcher = asyncio.create_task(world.authorization.watch_streams(interval_s=0.01))
    world.state = world.state.with_user(User(name="alice", revoked=True))
    assert (await stream.refusal()).reason == "UserRevoked"
    watcher.cancel()
    with pytest.raises(asyncio.CancelledError):
        await watcher


async def test_a_stream_without_a_first_message_is_refused() -> None:
    world = World()
    call = Call(API + "WorkloadService/Exec", None, True, True, {}, principal=world.user(RoleBinding(ADMIN, "*")))

    class Empty:
        async def peek(self) -> None:
            return None

    async def handler(call: Call, request: Any) -> None:
        raise AssertionError("must not run")

    with pytest.raises(InvalidArgument) as caught:
        await world.authorized(call, Empty(), handler)
    assert caught.value.reason == "FirstMessageMissing"


def test_every_option_name_is_known_to_grpc() -> None:
    """An option that is spelled wrongly is silently ignored."""
    library = Path(cygrpc.__file__).read_bytes()
    names = {name for name, _ in {*server._API_OPTIONS, *server._ENROLL_OPTIONS} - set(SERVER_OPTIONS)}
    assert [name for name in sorted(names) if name.encode() not in library] == []
