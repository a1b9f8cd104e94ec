"""Implements IngressService."""

import contextvars
from collections.abc import Callable, Iterator
from functools import partial
from itertools import repeat
from typing import Final

from google.protobuf.message import Message

from cloudless.aio import work_pool
from cloudless.api.v1 import ingress_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.access.core.policy.messages import denied
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.network.ingress import login_status, policies, site_api
from cloudless.coordinator.network.ingress.shares import check_shares, has_plenty
from cloudless.coordinator.network.ingress.state import TABLE, DeleteIngress, PutIngress
from cloudless.coordinator.network.ingress.status import Statuses, ingresses_touched
from cloudless.coordinator.network.ingress.users import Users
from cloudless.coordinator.rpc.access import Named, in_namespace, namespace_or_default, operate
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import current, enter
from cloudless.coordinator.rpc.console_address import console_url
from cloudless.coordinator.rpc.kind import KindHandlers, PutRequest
from cloudless.coordinator.rpc.method import WRITE, Method
from cloudless.coordinator.rpc.request_reading import expected_revision
from cloudless.coordinator.rpc.services import compose_values
from cloudless.coordinator.rpc.services.workload.admission import Admissions, role_in
from cloudless.coordinator.rpc.staging import Stage, transact
from cloudless.core import allowance
from cloudless.core.model import Role
from cloudless.core.policy import PolicyFinding
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.errors import AlreadyExists, InvalidArgument
from cloudless.resources.ingress.hosts import hosts_of
from cloudless.resources.ingress.model import Ingress, IngressProblem, IngressSpec
from cloudless.resources.ingress.validation import validate_ingress

_BATCH_MAX: Final = 1000
_SHARING: Final = (
    "To share a host, the ingresses of both namespaces must list each other in shareHostsWith, or in a Compose file "
    "in the label cloudless.dev/share-hosts-with"
)


def login_problems(backend: Backend) -> Callable[[State, Ingress], Iterator[IngressProblem]]:
    """Returns a function that yields the problems of an ingress's login settings."""
    return partial(
        login_status.problems,
        config=backend.config.oidc,
        serves_console=bool(console_url(backend)),
    )


class Ingresses(KindHandlers[Ingress, IngressSpec]):
    service = ingress_pb2.DESCRIPTOR.services_by_name["IngressService"]
    table = TABLE
    noun = "ingress"
    spec_type = IngressSpec
    validate = staticmethod(validate_ingress)
    put_command = PutIngress
    delete_command = DeleteIngress
    derived = staticmethod(ingresses_touched)

    def __init__(self, backend: Backend) -> None:
        super().__init__(backend)
        self._users = Users(Envelope.of(backend.keyring))
        self._statuses: tuple[int, Statuses] | None = None
        self._admissions = Admissions(backend)
        self._writing: list[tuple[Key, IngressSpec]] = []  # writes in flight, which already count against the shares

    async def write(self, request: PutRequest, metadata: Metadata, spec: IngressSpec) -> tuple[ApplyResult, State]:
        """Checks site access, policies and shares, writes the ingress, and reports audit findings."""
        key = metadata.namespace, metadata.name
        site_api.admit_change(self._backend, key, spec)
        audits = await self._admit(metadata, spec, dry_run=request.dry_run)
        if not has_plenty(self._backend.state.totals(Ingress), (spec, *(other for _, other in self._writing))):
            stored = {at: ingress.spec for at, ingress in self._backend.state.table(Ingress).items()}
            check_shares(stored | dict(self._writing), key, spec)
        if request.dry_run:
            return await self._write(request, metadata, spec)
        self._writing.append((key, spec))
        try:
            result, state = await self._write(request, metadata, spec)
        finally:
            self._writing.remove((key, spec))
        if audits and result.changed != "unchanged":
            await self._admissions.report_audits(f"ingress/{key[0]}/{key[1]}", key[0], audits)
        return result, state

    async def _write(self, request: PutRequest, metadata: Metadata, spec: IngressSpec) -> tuple[ApplyResult, State]:
        """Puts the ingress or dry-runs that, and adds advice on sharing to the error for a taken host."""
        own_names = site_api.has_own_names(self._backend, (metadata.namespace, metadata.name), spec)
        command = PutIngress(metadata, spec, expected_revision(request), own_names)
        try:
            return await self._backend.write_or_dry_run(command, dry_run=request.dry_run)
        except AlreadyExists as error:
            if error.reason != "HostTaken" or not all(hosts_of(spec)):
                raise
            # Not in `apply`, whose texts are part of the replicated state.
            raise AlreadyExists(error.message, reason=error.reason, remedy=f"{error.remedy}. {_SHARING}") from None

    async def ApplyIngresses(self, request: ingress_pb2.ApplyIngressesRequest, context: object) -> Message:
        """Puts a batch of one namespace's ingresses in one transaction, and returns how each changed."""
        namespace = namespace_or_default(request.namespace)
        if len(request.ingresses) > _BATCH_MAX:
            raise InvalidArgument(f"a call takes at most {_BATCH_MAX} ingresses", reason="TooManyIngresses")
        for put in request.ingresses:
            if namespace_or_default(put.metadata.namespace) != namespace:
                raise InvalidArgument(f"every ingress must be in namespace {namespace}", reason="BadNamespace")
            put.dry_run = False  # the stage decides that

        async def write(stage: Stage) -> list[str]:
            """Puts each ingress on the stage, and returns how each has changed."""
            return [(await stage.call("PutIngress", put)).changed for put in request.ingresses]

        changes, state = await transact(self._backend, write, dry_run=request.dry_run)

        def answer() -> Message:
            """Builds the response with each applied ingress and how it changed."""
            render, stored, response = self.renderer(state), state.table(Ingress), ingress_pb2.ApplyIngressesResponse()
            for put, changed in zip(request.ingresses, changes or repeat("updated"), strict=False):
                record = stored.get((namespace, put.metadata.name))
                response.results.add(ingress=render(record) if record else None, changed=changed)
            return response

        return await self.compute(namespace, answer)

    def deletion(self, request: Named) -> Command:
        """Checks that the caller may remove the ingress's site settings, and returns the delete command."""
        site_api.admit_change(self._backend, self.key(request), IngressSpec())
        return super().deletion(request)

    def renderer(self, state: State) -> Callable[[Ingress], Message]:
        """Returns a function that converts an ingress into its API message, with the status that the caller may see."""
        statuses = self._statuses_of(state)
        caller = current().caller

        def render(ingress: Ingress) -> Message:
            """Returns the ingress's message with its status, hiding Compose labels from non-operators."""
            message = to_proto(replace(ingress, status=statuses.of(ingress)), ingress_pb2.Ingress)
            if ingress.spec.proxy is not None and not caller.may(Role.OPERATOR, ingress.metadata.namespace):
                compose_values.hide_labels(message.spec.proxy.services)
            return message

        return render

    async def compute[T](self, share: str, function: Callable[[], T]) -> T:
        """Runs the function in the work pool, in the context of the current call."""
        call = current()

        def as_caller() -> T:  # `renderer` asks what the caller may see, also in the pool's thread
            """Runs the function with the original call as the current one."""
            enter(call)
            return function()

        return await work_pool.compute(share, lambda: contextvars.copy_context().run(as_caller))

    def _statuses_of(self, state: State) -> Statuses:
        """Returns the status calculator for a state, which is cached within a second outside the work pool."""
        now_ms = self._backend.clock.now_ms()
        of_login = login_problems(self._backend)
        if allowance.is_background():  # the cached statuses are not thread-safe
            return Statuses(state, self._users, now_ms=now_ms, of_login=of_login)
        if self._statuses is None or self._statuses[0] != now_ms // 1000 or self._statuses[1].state is not state:
            self._statuses = now_ms // 1000, Statuses(state, self._users, now_ms=now_ms, of_login=of_login)
        return self._statuses[1]

    async def _admit(self, metadata: Metadata, spec: IngressSpec, *, dry_run: bool) -> tuple[PolicyFinding, ...]:
        """Checks an ingress against the admission policies, and returns the findings of audit rules. Raises
        PermissionDenied (PolicyDenied)."""
        state, caller = self._backend.state, current().caller
        role = role_in(caller, metadata.namespace)
        policies.refuse_denied_secrets(state, metadata, spec, actor=caller.actor, role=role)
        decision = policies.decide_hosts(state, metadata, spec, actor=caller.actor, role=role)
        if decision.allowed:
            return decision.audits
        remedy = f"use hosts that `cloudlessctl describe policy {decision.denials[0].policy}` allows"
        denial = denied(metadata.namespace, metadata.name, decision.denials, kind="ingress", remedy=remedy)
        if not dry_run:
            await self._admissions.report_denial(denial, metadata.namespace)
        raise denial


SERVICERS: Final = (
    Ingresses.servicer(Method("ApplyIngresses", operate(in_namespace), WRITE, "POST /v1/ingresses:apply")),
    site_api.SERVICER,
)
