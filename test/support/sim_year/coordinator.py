"""The simulated coordinator. It is the `Backend` and the store of the real RPC handlers, which never have to wait."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Coroutine, Iterator
from types import SimpleNamespace
from typing import Any, TypeVar

from cloudless.config import CoordinatorConfig
from cloudless.coordinator import bootstrap
from cloudless.coordinator.access.service_accounts.tokens import ReplicaTokens
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc import call
from cloudless.coordinator.rpc.interceptors.authentication import Authentication
from cloudless.coordinator.rpc.services.authority import Authorities
from cloudless.coordinator.rpc.services.sessions import Sessions
from cloudless.coordinator.rpc.services.users import Users
from cloudless.errors import from_code
from cloudless.identity.credentials import Credentials
from cloudless.identity.csr import read_certificate
from cloudless.identity.signing import Signer
from cloudless.testing.fakes.fabric_model import Fabric

T = TypeVar("T")


class ModelClock:
    def __init__(self, fabric: Fabric) -> None:
        self._fabric = fabric
        self.behind_ms = 0

    def now_ms(self) -> int:
        return self._fabric.now_ms - self.behind_ms

    def monotonic_ms(self) -> int:
        return self._fabric.now_ms


class SimCoordinator:
    def __init__(self, config: CoordinatorConfig, fabric: Fabric) -> None:
        self.config, self.fabric, self.clock = config, fabric, ModelClock(fabric)
        self.trust_domain = config.identity.trust_domain
        self.address = "192.168.1.2:8443"
        self.up = False
        self.sessions: set[str] = set()
        self.store = self
        self.hub = SimpleNamespace(connected=lambda: self.sessions)
        self.directory = SimpleNamespace(enroll_addresses=tuple)
        self._authentication = Authentication(
            trust_domain=self.trust_domain, state=lambda: self.state, clock=self.clock
        )

    def start(self) -> None:
        """Reads its keys from the data directory, as the program does."""
        self.identity = bootstrap.open_identity(self.config, self.clock)
        self.authority, self.signer = self.identity.authority, self.identity.signer
        self.lease_signer = Signer(self.identity.certificate)
        self._renewer = bootstrap.certificate_renewer(self.config, self.identity, self.clock)
        backend: Any = self
        self.tokens = ReplicaTokens(backend)
        self._servicers = (Authorities(backend), Users(backend), Sessions(backend), self.tokens)
        self.up = True

    def stop(self) -> None:
        self.up = False
        self.sessions.clear()

    async def step(self) -> None:
        if self.authority.renew_issuing():
            self._renewer.renew_soon()
        if not self._renewer.delay_ms():
            await self._renewer.renew_now()

    def admit(self, credentials: Credentials) -> call.Principal:
        """Raises Unauthenticated."""
        return self._authentication.principal(read_certificate(credentials.chain_pem), self.authority.root_sha256)

    def serve(self, method: str, request: Any, credentials: Credentials) -> Any:
        """Raises the handler's error."""
        served = call.Call(method, None, request_streaming=False, response_streaming=False, metadata={})
        served.principal = self.admit(credentials) if credentials.key_pem else call.ANONYMOUS
        call.enter(served)
        handler = next(getattr(each, method) for each in self._servicers if hasattr(each, method))
        return finish(handler(request, None))

    @contextlib.contextmanager
    def channel(self, _address: str, credentials: Credentials) -> Iterator[Any]:
        """Replaces `open_sync_channel`."""

        def unary_unary(path: str, **_: Any) -> Callable[..., Any]:
            return lambda request, **_: self.serve(path.rpartition("/")[2], request, credentials)

        yield SimpleNamespace(unary_unary=unary_unary, unary_stream=unary_unary)

    # The parts of `Backend` and `Store` that the handlers use

    @property
    def state(self) -> State:
        return self.fabric.state

    @property
    def snapshot(self) -> Fabric:
        return self.fabric

    async def read_barrier(self) -> None:
        """There is one member."""

    async def propose(self, command: Command, *, actor: str = "system/sim", request_id: str = "") -> None:
        result = self.fabric.apply(command, actor=actor, request_id=request_id).result
        if not result.accepted:
            raise from_code(result.code, result.message, reason=result.reason, remedy=result.remedy)

    write = propose


def finish(work: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that never waits."""
    try:
        work.send(None)
    except StopIteration as done:
        result: T = done.value
        return result
    raise AssertionError("a handler waits")
