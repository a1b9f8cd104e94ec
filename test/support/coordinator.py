"""A real coordinator inside the test's process, on ports that the system picks, with real certificates.

async with running_coordinator(tmp_path, session__heartbeat_interval_ms=100) as c:
    alice = await c.user("alice", (Role.VIEWER, "default"))
    async with c.channel(alice) as channel:
        await control_pb2_grpc.WorkloadServiceStub(channel).ListWorkloads(...)

async with running_coordinators(tmp_path, 3) as cluster:      # c1, c2, c3: all of them voters
    leader = await cluster.leader()
    await cluster.kill(leader.config.id)
    await (await cluster.leader()).put_workload("web")
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import ssl
from collections.abc import AsyncIterator, Awaitable
from pathlib import Path
from typing import Any

import aiohttp
import grpc.aio
from google.protobuf import descriptor_pool
from google.protobuf.message_factory import GetMessageClass

from cloudless import config as settings
from cloudless import contexts
from cloudless.aio.clock import Clock, SystemClock
from cloudless.api.v1 import auth_pb2, auth_pb2_grpc, control_pb2, control_pb2_grpc, types_pb2
from cloudless.api.v1.convert import fill
from cloudless.config import CoordinatorConfig
from cloudless.coordinator.assembly import Coordinator
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.registry import METHODS
from cloudless.coordinator.sessions.hub import SessionHub
from cloudless.coordinator.store.store import Store
from cloudless.core.model import Role, RoleBinding
from cloudless.errors import CloudlessError
from cloudless.identity.channel import error_from_rpc, open_channel
from cloudless.identity.credentials import Credentials
from cloudless.identity.csr import make_csr
from cloudless.identity.enrollment import enroll
from cloudless.identity.keys import PrivateKey, key_pem, new_private_key
from cloudless.identity.spiffe import USER, SpiffeId
from cloudless.identity.tls import MutualTls
from cloudless.testing.addresses import free_port
from cloudless.testing.waiting import eventually

TRUST_DOMAIN = "fabric.example"


class RunningCoordinator:
    """Test helpers for a running coordinator. `coordinator` is the coordinator itself."""

    def __init__(self, coordinator: Coordinator, admin_context: Path) -> None:
        self.coordinator = coordinator
        self.admin_context = admin_context
        self.admin: Credentials = contexts.load(admin_context).get().credentials()

    @property
    def config(self) -> CoordinatorConfig:
        return self.coordinator.config

    @property
    def store(self) -> Store[State]:
        return self.coordinator.store

    @property
    def state(self) -> State:
        return self.coordinator.store.snapshot.state

    @property
    def hub(self) -> SessionHub:
        return self.coordinator.hub

    @property
    def api_address(self) -> str:
        return self.coordinator.rpc.api_address

    @property
    def enroll_address(self) -> str:
        return self.coordinator.rpc.enroll_address

    @property
    def trust_domain(self) -> str:
        return self.coordinator.identity.authority.trust_domain

    def channel(self, credentials: Credentials | None = None) -> grpc.aio.Channel:
        """A channel to the mTLS listener, as the admin unless told otherwise."""
        return open_channel(self.api_address, credentials or self.admin)

    async def call(self, method: str, by: Credentials | str | None = None, /, **fields: Any) -> Any:
        """As the admin, or with these credentials or this token. An empty token is none. Raises CloudlessError."""
        path = next(path for path, each in METHODS.items() if each.name == method)
        rpc = descriptor_pool.Default().FindMethodByName(path[1:].replace("/", "."))
        request, response = GetMessageClass(rpc.input_type)(**fields), GetMessageClass(rpc.output_type)
        async with self.channel(self.bearer(by) if isinstance(by, str) else by) as channel:
            try:
                return response.FromString(await channel.unary_unary(path)(request.SerializeToString()))
            except grpc.aio.AioRpcError as error:
                raise error_from_rpc(error) from None

    @contextlib.asynccontextmanager
    async def http(
        self, credentials: Credentials | None = None, *, tls: ssl.SSLContext | None = None
    ) -> AsyncIterator[aiohttp.ClientSession]:
        """An HTTP session for calls such as `get("/v1/nodes")`, as the admin by default.

        The coordinator needs `listen__http="127.0.0.1:0"`.
        """
        context = tls or MutualTls.of(credentials or self.admin).dialling
        port = self.coordinator.rpc.http_address.rpartition(":")[2]
        timeout = aiohttp.ClientTimeout(total=20)
        connector = aiohttp.TCPConnector(ssl=context)
        async with aiohttp.ClientSession(f"https://localhost:{port}", connector=connector, timeout=timeout) as client:
            yield client

    async def user(self, name: str, *bindings: tuple[Role, str], ttl_ms: int = 3_600_000) -> Credentials:
        """Creates a user with these bindings through the API, as the admin."""
        key = new_private_key()
        csr = make_csr(key, SpiffeId(self.trust_domain, USER, name))
        request = control_pb2.PutUserRequest(name=name, csr_der=csr, ttl_ms=ttl_ms)
        for role, namespace in bindings:
            fill(RoleBinding(role, namespace), request.bindings.add())
        async with self.channel() as channel:
            answer = await _stub(channel, "UserService").PutUser(request)
        return Credentials.from_pem(
            key_pem=key_pem(key),
            chain_pem=answer.certificate_chain_pem.encode(),
            bundle_pem=answer.trust_bundle_pem.encode(),
        )

    async def api_token(self, *bindings: tuple[Role, str], by: Credentials | None = None, ttl_ms: int = 0) -> str:
        """An API token with these bindings, created by the admin unless told otherwise."""
        request = auth_pb2.CreateApiTokenRequest(ttl_ms=ttl_ms)
        for role, namespace in bindings:
            fill(RoleBinding(role, namespace), request.bindings.add())
        async with self.channel(by) as channel:
            stub = auth_pb2_grpc.ApiTokenServiceStub(channel)  # type: ignore[no-untyped-call]
            return str((await stub.CreateApiToken(request)).bearer_token)

    def bearer(self, token: str = "") -> Credentials:
        """Credentials without a certificate, and with this token if one is given."""
        return dataclasses.replace(self.admin, key_pem=b"", chain_pem=b"", token=(lambda: token) if token else None)

    async def token(self, **fields: Any) -> str:
        """Creates a join token and returns its JWT. `fields` are those of CreateTokenRequest."""
        async with self.channel() as channel:
            answer = await _stub(channel, "TokenService").CreateToken(control_pb2.CreateTokenRequest(**fields))
        return str(answer.jwt)

    async def node(self, name: str, *, key: PrivateKey | None = None, jwt: str = "") -> Credentials:
        """A node, enrolled through the real listener."""
        done = await enroll(jwt or await self.token(node_pattern=name), name, key=key)
        return done.credentials

    async def put_workload(
        self, name: str, *, namespace: str = "default", replicas: int = 1, **labels: str
    ) -> types_pb2.Workload:
        """Creates a small workload through the API."""
        request = control_pb2.CreateWorkloadRequest()
        request.metadata.name, request.metadata.namespace = name, namespace
        request.metadata.labels.update(labels)
        request.spec.replicas = replicas
        request.spec.containers.add(name="main", image="docker.io/library/web:1")
        async with self.channel() as channel:
            answer: control_pb2.CreateWorkloadResponse = await _stub(channel, "WorkloadService").CreateWorkload(request)
            return answer.workload


async def failure_of(call: Awaitable[Any]) -> CloudlessError:
    """Returns the call's error. Raises AssertionError if it succeeds."""
    try:
        async with asyncio.timeout(60):
            answer = await call
    except grpc.aio.AioRpcError as error:
        return error_from_rpc(error)
    raise AssertionError(f"the call succeeded: {answer}")


def _stub(channel: grpc.aio.Channel, service: str) -> Any:
    return getattr(control_pb2_grpc, f"{service}Stub")(channel)


def coordinator_config(directory: Path, **changes: Any) -> CoordinatorConfig:
    """Settings for tests: loopback, any ports, metrics off; `listen__api="..."` changes `listen.api`."""
    values: dict[str, Any] = {
        "data_dir": directory / "coordinator",
        "listen__api": "127.0.0.1:0",
        "listen__enroll": "127.0.0.1:0",
        "identity__trust_domain": TRUST_DOMAIN,
        "listen__member": "127.0.0.1:0",
        "metrics__listen": "",
        "backup__default_protection": False,
        **changes,
    }
    return settings.build(CoordinatorConfig, {tuple(name.split("__")): value for name, value in values.items()})


@contextlib.asynccontextmanager
async def running_coordinator(
    directory: Path, *, clock: Clock | None = None, **changes: Any
) -> AsyncIterator[RunningCoordinator]:
    """Runs a coordinator in `directory` for the duration of the block. Reusing a directory simulates a restart. The
    invariants of the replicated state are checked on exit."""
    config = coordinator_config(directory, **changes)
    coordinator = await Coordinator.start(config, clock=clock or SystemClock())
    try:
        admin_context = config.admin_context if config.admin_context != Path() else config.data_dir / "admin.yaml"
        yield RunningCoordinator(coordinator, admin_context)
    finally:
        coordinator.store.snapshot.state.validate()
        await coordinator.stop(grace_s=0.5)


def _new_addresses() -> dict[str, str]:
    return {f"listen__{listener}": f"127.0.0.1:{free_port()}" for listener in ("api", "enroll", "member")}


class Cluster:
    """Several coordinators of one fabric, in this event loop. `members` has the running ones, by id."""

    def __init__(self, directory: Path, *, clock: Clock | None = None, **changes: Any) -> None:
        self.directory = directory
        self.clock = clock or SystemClock()
        self.changes = changes
        self.members: dict[str, RunningCoordinator] = {}
        self._addresses: dict[str, dict[str, str]] = {}

    def config(self, coordinator_id: str, **changes: Any) -> CoordinatorConfig:
        """A member's settings, with its own directory and its previous ports."""
        values = {
            "id": coordinator_id,
            "data_dir": self.directory / coordinator_id,
            "store__engine": "raft",
            **(self._addresses.get(coordinator_id) or _new_addresses()),
            **self.changes,
            **changes,
        }
        return coordinator_config(self.directory, **values)

    async def start(self, coordinator_id: str, **changes: Any) -> RunningCoordinator:
        """Starts the first coordinator, or one that already has an identity."""
        config = self.config(coordinator_id, **changes)
        coordinator = await Coordinator.start(config, clock=self.clock)
        self._addresses[coordinator_id] = {
            "listen__api": coordinator.rpc.api_address,
            "listen__enroll": coordinator.rpc.enroll_address,
            "listen__member": coordinator.engine.listening,
        }
        running = RunningCoordinator(coordinator, self.directory / "c1" / "admin.yaml")
        self.members[coordinator_id] = running
        return running

    def move(self, coordinator_id: str) -> None:
        """Makes the coordinator listen on other ports after its next start."""
        self._addresses.pop(coordinator_id, None)

    async def token(self, coordinator_id: str, **fields: Any) -> Path:
        """A file with a token for a new coordinator, made through the API."""
        request = control_pb2.AddCoordinatorRequest(id=coordinator_id, **fields)
        any_member = next(iter(self.members.values()))
        async with any_member.channel() as channel:
            answer = await _stub(channel, "ClusterService").AddCoordinator(request, wait_for_ready=True)
        path = self.directory / f"{coordinator_id}.token"
        path.write_text(answer.jwt)
        return path

    async def add(self, coordinator_id: str, **changes: Any) -> RunningCoordinator:
        """Admits a new coordinator and starts it. It is promoted to voter automatically; see `voters`."""
        return await self.start(coordinator_id, join_token_file=await self.token(coordinator_id), **changes)

    async def stop(self, coordinator_id: str) -> None:
        """Stops it gracefully."""
        await self.members.pop(coordinator_id).coordinator.stop(grace_s=0.2)

    async def kill(self, coordinator_id: str) -> None:
        """Approximates a crash within one process: the member falls silent and does not transfer leadership."""
        coordinator = self.members.pop(coordinator_id).coordinator
        await coordinator.engine.close()
        await coordinator.stop(grace_s=0.0)

    async def leader(self, *, timeout_s: float = 60.0) -> RunningCoordinator:
        """Returns the leader, once a majority of the running members follows it."""

        def found() -> RunningCoordinator | None:
            for member in self.members.values():
                followers = [m for m in self.members.values() if m.store.leader_id == member.config.id]
                if member.store.leading and 2 * len(followers) > len(self.members):
                    return member
            return None

        leader: RunningCoordinator = await eventually(found, what="a leader", timeout_s=timeout_s)
        return leader

    async def voters(self, *ids: str, timeout_s: float = 60.0) -> None:
        """Waits until all running members agree that exactly these coordinators are voters."""

        def agreed() -> bool:
            return all(
                sorted(m.id for m in member.store.status().members if m.voter) == sorted(ids)
                for member in self.members.values()
            )

        await eventually(agreed, what=f"{', '.join(ids)} to vote", timeout_s=timeout_s)

    async def applied(self, index: int, *, timeout_s: float = 60.0) -> None:
        """Waits until all running members have applied this entry."""
        await eventually(
            lambda: all(member.store.snapshot.index >= index for member in self.members.values()),
            what=f"entry {index} on every coordinator",
            timeout_s=timeout_s,
        )

    async def close(self) -> None:
        for member in self.members.values():
            member.state.validate()
        await asyncio.gather(*(member.coordinator.stop(grace_s=0.2) for member in self.members.values()))
        self.members.clear()


@contextlib.asynccontextmanager
async def running_coordinators(
    directory: Path, count: int = 3, *, clock: Clock | None = None, **changes: Any
) -> AsyncIterator[Cluster]:
    """Runs coordinators c1 to cN as one fabric of ready voters, each in a subdirectory of `directory`."""
    cluster = Cluster(directory, clock=clock, **changes)
    try:
        await cluster.start("c1")
        ids = [f"c{number}" for number in range(1, count + 1)]
        for coordinator_id in ids[1:]:
            await cluster.add(coordinator_id)
        await cluster.voters(*ids)
        for member in cluster.members.values():
            async with asyncio.timeout(60):
                await member.coordinator.wait_ready()
        yield cluster
    finally:
        await cluster.close()
