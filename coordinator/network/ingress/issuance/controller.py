"""Carries out `decisions` on the leading coordinator, with one task for each host that needs work."""

import asyncio
import hashlib
import importlib
from collections.abc import Callable, Collection, Mapping
from concurrent.futures import ThreadPoolExecutor
from types import ModuleType
from typing import TYPE_CHECKING, Final
from weakref import WeakValueDictionary

import structlog
from prometheus_client import Counter

from cloudless.aio import work_pool
from cloudless.coordinator.access.secrets import proposals
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.access.secrets.state import PutSecret
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.acme.choice import AcmeChoice, chosen
from cloudless.coordinator.network.acme.state import AcmeAgreement
from cloudless.coordinator.network.certificates.state import (
    PutHostCertificate,
    certificate_secret,
    find,
    order_secret,
    stored_secret,
)
from cloudless.coordinator.network.ingress.issuance import decisions, key_pairs, renewal_info
from cloudless.coordinator.network.ingress.issuance.decisions import Action, Issuers, Step, Wanted
from cloudless.coordinator.network.ingress.issuance.dns01.records import domain_of
from cloudless.coordinator.network.ingress.issuance.failure import AcmeFailure
from cloudless.coordinator.network.ingress.issuance.names import FabricNames
from cloudless.coordinator.network.ingress.issuance.pacing import OrderPacer
from cloudless.coordinator.network.ingress.wanted import ingress_nodes, tls_hosts
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.core.access.certificate import NAMESPACE, SECRET, AcmeOrder, HostCertificate, StoredCertificate
from cloudless.core.replacing import replace
from cloudless.core.secret import OPAQUE, TLS, SecretRecord
from cloudless.core.spec import Metadata
from cloudless.errors import CloudlessError, Conflict, Corrupt, InvalidArgument, ResourceExhausted
from cloudless.identity.keys import key_pem, new_private_key
from cloudless.identity.spiffe import server_name
from cloudless.resources.ingress.model import Ingress

if TYPE_CHECKING:
    from cloudless.coordinator.network.ingress.issuance.acme_client import AcmeClient
    from cloudless.coordinator.network.ingress.issuance.dns01.solver import DnsSolver


ATTEMPTS: Final = Counter(
    "cloudless_ingress_certificate_attempts_total",
    "Attempts to get a certificate for a host of an ingress, by issuer and result (issued or failed).",
    ["issuer", "result"],
)

ACTOR: Final = "system/certificates"
FABRIC_TTL_MS: Final = 30 * 24 * 3_600_000
POLL_INTERVAL_S: Final = 0.2
_NODES_INTERVAL_MS: Final = 1_000  # nodes change too often to recheck every host each time
_RETRY_MS: Final = 60_000  # for local steps; nothing is written unless the outcome differs
_POLL_DELAYS_MS: Final = (250, 500, 1_000, 2_000, 4_000, 8_000, *(15_000,) * 40)
_DNS_POLL_MS: Final = 5_000
_DNS_ACTIONS: Final = (Action.PUBLISH, Action.CHECK, Action.REMOVE)
_ACME_THREADS: Final = 4
_WRITES_MAX: Final = 16
_STARTS_AT_ONCE: Final = 100  # tasks in one turn of the event loop

_Work = tuple[Step, HostCertificate, Wanted | None]  # the step, the stored record, and what is wanted

log = structlog.get_logger(__name__)


class CertificateController(LeaderLoop):
    def __init__(self, backend: Backend) -> None:
        super().__init__(backend.store, "certificates", period_s=POLL_INTERVAL_S, first_s=POLL_INTERVAL_S)
        self._backend = backend
        self._issuance: _Issuance | None = None

    async def lead(self, term: int) -> None:
        """Runs one step of certificate issuance, once there are ingresses or certificates."""
        state = self._backend.state
        if self._issuance is None and len(state.table(Ingress)) + len(state.table(HostCertificate)):
            self._issuance = _Issuance(self._backend, self, term)
        if self._issuance is not None:
            await self._issuance.step()

    def end_term(self) -> None:
        """Closes and drops the issuance of this term of leadership, if there is one."""
        if self._issuance is not None:
            self._issuance.close()
        self._issuance = None


class _Issuance:
    """Holds the work of one term. The log rejects its proposals after the term."""

    def __init__(self, backend: Backend, loop: LeaderLoop, term: int) -> None:
        self._backend, self._store, self._loop, self._term = backend, backend.store, loop, term
        self._envelope = Envelope.of(backend.keyring)
        self._busy: set[str] = set()  # hosts that have a task
        self._held: dict[str, tuple[Step, int]] = {}  # the step that failed or is being polled, and until when
        self._polls: dict[str, int] = {}
        self._ask_renewal_at_ms: dict[str, int] = {}  # 0: just issued. A new leader asks about every host
        self._solver: DnsSolver | None = None
        self._pacer: OrderPacer | None = None
        self._paced_directory = ""
        self._writes = asyncio.Semaphore(_WRITES_MAX)
        self._semaphores: WeakValueDictionary[tuple[str, str], asyncio.Semaphore] = WeakValueDictionary()
        self._threads = ThreadPoolExecutor(_ACME_THREADS, "acme")  # a slow CA must not occupy the default executor
        self._account: tuple[tuple[int, AcmeChoice], AcmeClient] | None = None  # by its secret's revision and its CA
        self._opening = asyncio.Lock()
        self._seen: tuple[object, ...] = ()
        self._nodes: object = None
        self._planned_at_ms = 0
        self._wake_at_ms: float = 0

    async def step(self) -> None:
        """Starts the certificate work that is due, after a read barrier."""
        if self._is_due():
            try:
                await self._store.read_barrier()  # a new leader may not have applied its predecessor's orders
                await self._start_work()
            except CloudlessError as error:
                self._wake_at_ms = 0
                log.info("certificate.postponed", cause=error.message)

    def close(self) -> None:
        self._threads.shutdown(wait=False, cancel_futures=True)

    def _inputs(self) -> tuple[object, ...]:
        """Returns the objects whose replacement calls for a new plan."""
        state = self._backend.state
        tables = (state.table(kind) for kind in (Ingress, HostCertificate, SecretRecord, AcmeAgreement))
        return (*tables, state.coordinators, self._backend.authority.root_sha256)

    def _is_due(self) -> bool:
        """Returns whether to plan again, because the wake time has come or an input has changed."""
        now_ms = self._store.now_ms()
        if now_ms >= self._wake_at_ms or any(
            now is not seen for now, seen in zip(self._inputs(), self._seen, strict=True)
        ):
            return True
        return self._backend.state.nodes is not self._nodes and now_ms >= self._planned_at_ms + _NODES_INTERVAL_MS

    async def _start_work(self) -> None:
        """Plans the hosts' next steps in the work pool, and spawns a task for each step."""
        state, now_ms = self._backend.state, self._store.now_ms()
        self._seen, self._nodes, self._planned_at_ms = self._inputs(), state.nodes, now_ms
        self._wake_at_ms = now_ms + _RETRY_MS  # for the names of S3 gateways; a task that ends meanwhile lowers it
        held = dict(self._held)
        hosts, work, wake_at_ms = await work_pool.run(
            ACTOR, self._plan, state, self._issuers(state), set(self._busy), held, now_ms
        )
        self._wake_at_ms = min(self._wake_at_ms, wake_at_ms)
        for host in (held.keys() | self._ask_renewal_at_ms.keys()) - hosts:
            self._ask_renewal_at_ms.pop(host, None)
            self._held.pop(host, None)
        for number, (step, before, wanted) in enumerate(work, 1):
            self._busy.add(step.record.host)
            self._loop.spawn(self._work(step, before, wanted))
            if number % _STARTS_AT_ONCE == 0:
                await asyncio.sleep(0)

    def _plan(
        self, state: State, issuers: Issuers, busy: Collection[str], holds: Mapping[str, tuple[Step, int]], now_ms: int
    ) -> tuple[set[str], list[_Work], int]:
        """Returns all hosts, the work for those that are not `busy`, and when to plan again. It runs in a thread,
        because a fabric may have thousands of hosts; nothing else uses the pacer."""
        wanted, wake_at_ms = _wanted(state), now_ms + _RETRY_MS
        work: list[_Work] = []
        hosts = {*wanted, *(host for _, host in state.table(HostCertificate))}
        due: list[Step] = []
        orders: list[Step] = []
        for host in sorted(hosts.difference(busy)):
            record = find(state, host) or HostCertificate(host)
            if record.stored is not None and stored_secret(state, record) is None:
                record = replace(record, stored=None)
            if record.order is not None and (NAMESPACE, order_secret(host)) not in state.table(SecretRecord):
                record = replace(record, order=None)
            step = decisions.next_step(record, wanted.get(host), issuers, now_ms=now_ms)
            held, until_ms = holds.get(host, (None, 0))
            is_held = held is not None and now_ms < until_ms and _same_work(held, step)
            (orders if step.action is Action.ORDER and not is_held else due).append(step)
        if self._pacer is None or self._paced_directory != issuers.directory_url:
            self._pacer = OrderPacer(state.table(HostCertificate).values(), issuers.directory_url)
            self._paced_directory = issuers.directory_url
        for step in (*self._pacer.admit(orders, now_ms=now_ms), *due):
            host = step.record.host
            before = find(state, host) or HostCertificate(host)
            held, until_ms = holds.get(host, (None, 0))
            if step.record == before and step.action is Action.WAIT:
                wake_at_ms = min(wake_at_ms, step.wake_at_ms or wake_at_ms)
            elif held is not None and now_ms < until_ms and _same_work(held, step):
                wake_at_ms = min(wake_at_ms, until_ms)
            else:
                work.append((step, before, wanted.get(host)))
        return hosts, work, wake_at_ms

    def _issuers(self, state: State) -> Issuers:
        """Collects the facts about issuers that `decisions` needs from the state and the settings."""
        config, authority = self._backend.config, self._backend.authority
        own = (server_name(authority.trust_domain), "localhost", *config.listen.names)
        names = FabricNames.of(state, own=own, private_domains=config.identity.private_domains)
        acme = chosen(config.acme, state).config
        nodes = tuple(ingress_nodes(state)) if acme.directory_url else ()
        secrets = {name: state.table(SecretRecord).get((NAMESPACE, name)) for name in config.acme.dns_domains.values()}
        return Issuers(
            authority.root_sha256,
            names,
            acme.directory_url,
            acme.agree_to_terms,
            nodes,
            dns_domains=config.acme.dns_domains,
            dns_secrets={name: record.secret for name, record in secrets.items() if record is not None},
            ask_renewal_at_ms=dict(self._ask_renewal_at_ms),
        )

    async def _work(self, step: Step, before: HostCertificate, wanted: Wanted | None) -> None:
        """Carries out one step for a host, and postpones the host if that fails."""
        host = step.record.host
        self._held.pop(host, None)
        try:
            async with self._semaphore_for(step):
                if step.action in (Action.COPY, Action.SIGN):
                    assert wanted is not None
                    await self._issue_locally(step, before, wanted)
                else:
                    if step.record != before:
                        await self._put(step.record)
                    if step.action is Action.ASK_RENEWAL:
                        await self._ask_renewal(step.record)
                    elif step.action is not Action.WAIT:
                        await self._issue_by_acme(step)
        except Conflict:
            pass  # a secret, the master key or the CA changed meanwhile
        except CloudlessError as error:
            log.warning("certificate.postponed", host=host, reason=error.reason, cause=error.message)
            self._hold(step, 2_000 if error.retryable and not isinstance(error, ResourceExhausted) else _RETRY_MS)
        except Exception as error:  # one host's failure must not crash the coordinator
            log.error("certificate.bug", host=host, exc_info=error)
            self._hold(step, _RETRY_MS)
        finally:
            self._busy.remove(host)
            self._wake_at_ms = 0

    def _semaphore_for(self, step: Step) -> asyncio.Semaphore:
        """Returns the semaphore for a step. It limits each namespace to one round of work queued for the shared threads
        and writes, so that its backlog does not delay other namespaces."""
        if step.action is Action.ASK_RENEWAL:  # never urgent, so all namespaces share one thread
            return self._semaphores.setdefault(("", "renewal"), asyncio.Semaphore(1))
        peer = "dns" if step.action in _DNS_ACTIONS else "ca" if step.action in (Action.ORDER, Action.ADVANCE) else ""
        semaphore = asyncio.Semaphore(_ACME_THREADS if peer else _WRITES_MAX)
        return self._semaphores.setdefault((step.record.namespace, peer), semaphore)

    def _hold(self, step: Step, delay_ms: int) -> None:
        """Postpones the repetition of a step by `delay_ms`."""
        self._held[step.record.host] = step, self._store.now_ms() + delay_ms

    async def _issue_locally(self, step: Step, before: HostCertificate, wanted: Wanted) -> None:
        """Copies the user's certificate or signs one with the fabric's CA, and records a failure as the host's
        problem."""
        record, prefix = step.record, ""
        try:
            if step.action is Action.COPY:
                prefix = f"secret {wanted.secret_name}: "
                secret = self._backend.state.table(SecretRecord).get((wanted.namespace, wanted.secret_name))
                if secret is None or secret.secret != wanted.secret:
                    return
                data = self._envelope.open(secret)
                chain, key = data.get("tls.crt", b""), data.get("tls.key", b"")
            else:
                chain, key = await asyncio.to_thread(self._sign, record.host)
            await self._keep(step, chain, key)
        except CloudlessError as error:
            if isinstance(error, Conflict) or (error.retryable and not isinstance(error, ResourceExhausted)):
                raise
            record = replace(record, problem=prefix + error.message, remedy=error.remedy)
            if record != before:
                ATTEMPTS.labels(record.issuer, "failed").inc()
                await self._put(record)
            self._hold(step, _RETRY_MS)

    def _sign(self, host: str) -> tuple[bytes, bytes]:
        """Returns the chain and key (PEM) of a new certificate from the fabric's CA."""
        key = new_private_key()
        return self._backend.authority.sign_host(key.public_key(), host, FABRIC_TTL_MS).chain_pem, key_pem(key)

    async def _issue_by_acme(self, step: Step) -> None:
        """Runs the next step of a host's ACME order, and stores a backoff if it fails."""
        record, host = step.record, step.record.host
        try:
            try:
                if step.action in _DNS_ACTIONS:
                    await self._run_dns_step(step)
                elif record.order is None:
                    await self._order(await self._client(step.source), step)
                elif not await self._advance(await self._client(step.source), step, record.order):
                    raise AcmeFailure("the CA has not finished the order for 10 minutes", "check its status")
            except InvalidArgument as error:
                what = f"the CA's certificate is unusable: {error.message}"
                raise AcmeFailure(what, "check the clocks and the CA", order_lost=True) from None
            except ResourceExhausted as error:  # the secret cannot be stored; back off instead of ordering every minute
                raise AcmeFailure(error.message, error.remedy) from None
        except AcmeFailure as failure:
            self._polls.pop(host, None)
            ATTEMPTS.labels(record.issuer, "failed").inc()
            log.warning("certificate.failed", host=host, cause=failure.message)
            after = decisions.failed(
                find(self._backend.state, host) or record,  # the step may have stored a TXT record
                directory_url=step.source,
                error=failure.message,
                remedy=failure.remedy,
                keep_order=not failure.order_lost,
                retry_after_ms=failure.retry_after_ms,
                first_delay_ms=self._backend.config.acme.retry_ms,
                now_ms=self._store.now_ms(),
            )
            await self._put(after)

    async def _run_dns_step(self, step: Step) -> None:
        """Publishes, checks or removes a TXT record, and delays the host if the step is not done yet."""
        create = (await self._import("dns01.solver")).DnsSolver
        solver = self._solver = self._solver or create(self._backend, self._put)
        work = {Action.PUBLISH: solver.publish, Action.CHECK: solver.check, Action.REMOVE: solver.remove}[step.action]
        if not await work(step.record):
            self._hold(step, _DNS_POLL_MS)

    async def _ask_renewal(self, record: HostCertificate) -> None:
        """Fetches the CA's renewal information, and stores the rescheduled renewal time."""
        assert record.stored is not None
        client, certificate_id = await self._client(record.stored.source), self._certificate_id(record)
        try:
            info = await self._in_thread(lambda: client.renewal(certificate_id))
        except AcmeFailure as failure:
            log.info("certificate.no_renewal_info", host=record.host, cause=failure.message)
            info = renewal_info.RenewalInfo()
        now_ms, is_new = self._store.now_ms(), self._ask_renewal_at_ms.get(record.host) == 0
        stored = renewal_info.rescheduled(record.stored, info, is_new=is_new, now_ms=now_ms)
        if stored != record.stored:
            await self._put(replace(record, stored=stored))
        self._ask_renewal_at_ms[record.host] = now_ms + info.interval_ms

    def _certificate_id(self, record: HostCertificate) -> str:
        """Returns the renewal id of the host's certificate, or "" unless it is readable and from the configured CA."""
        secret, directory = stored_secret(self._backend.state, record), self._acme().config.directory_url
        if secret is None or record.stored is None or record.stored.source != directory:
            return ""
        try:
            return renewal_info.certificate_id(self._envelope.open(secret)["tls.crt"])
        except Corrupt:
            return ""

    def _acme(self) -> AcmeChoice:
        """Returns the ACME CA in effect, from the settings or the replicated state."""
        return chosen(self._backend.config.acme, self._backend.state)

    async def _import(self, module: str) -> ModuleType:
        """Imports a sibling module off the event loop, so that only a coordinator that uses a library loads it."""
        return await self._in_thread(lambda: importlib.import_module(f"{__package__}.{module}"))

    async def _client(self, directory: str) -> AcmeClient:
        """Returns the client of the fabric's ACME account. The key is stored before the account is created, so that
        every leader has the same account."""
        create, choice = (await self._import("acme_client")).AcmeClient, self._acme()
        if choice.config.directory_url != directory:
            raise Conflict("the fabric's ACME CA has changed")
        name = f"acme-account-{hashlib.sha256(directory.encode()).hexdigest()[:12]}"
        async with self._opening:
            if (NAMESPACE, name) not in self._backend.state.table(SecretRecord):
                command = self._seal(name, OPAQUE, {"account.key": key_pem(new_private_key())})
                await self._store.propose(command, actor=ACTOR, term=self._term)
            secret = self._backend.state.table(SecretRecord)[NAMESPACE, name]
            if self._account is None or self._account[0] != (secret.secret.revision, choice):
                key = self._envelope.open(secret).get("account.key", b"")
                client = create(choice.config, key, self._backend.clock, ca_pem=choice.ca_pem)
                self._account = (secret.secret.revision, choice), client
            return self._account[1]

    async def _order(self, client: AcmeClient, step: Step) -> None:
        """Creates a key and a new ACME order for the host, and stores both."""
        host, key = step.record.host, key_pem(new_private_key())
        self._polls.pop(host, None)
        by_dns, replaces = (
            bool(domain_of(host, self._backend.config.acme.dns_domains)),
            self._certificate_id(step.record),
        )
        new = await self._in_thread(lambda: client.order(host, key, by_dns=by_dns, replaces=replaces))
        order = AcmeOrder(
            step.source, new.url, new.token, new.key_authorization, (), self._store.now_ms(), new.dns_value
        )
        await self._put(replace(step.record, order=order), (order_secret(host), OPAQUE, {"tls.key": key}))

    async def _advance(self, client: AcmeClient, step: Step, order: AcmeOrder) -> bool:
        """Advances the order by one step. Returns False once all polls are used up."""
        host = step.record.host
        secret = self._backend.state.table(SecretRecord)[NAMESPACE, order_secret(host)]
        key = self._envelope.open(secret).get("tls.key", b"")
        progress = await self._in_thread(lambda: client.advance(order.url, host, key, by_dns=bool(order.dns_value)))
        polls = self._polls.pop(host, 0)
        if progress.chain_pem:
            await self._keep(replace(step, record=replace(step.record, backoff=None)), progress.chain_pem, key)
            self._ask_renewal_at_ms[host] = 0
        elif polls < len(_POLL_DELAYS_MS):
            self._polls[host] = polls + 1
            self._hold(step, max(_POLL_DELAYS_MS[polls], min(progress.retry_after_ms, 3_600_000)))
        else:
            return False
        return True

    async def _keep(self, step: Step, chain: bytes, key: bytes) -> None:
        """Validates and stores a new certificate with its key. Raises InvalidArgument (BadCertificate)."""
        record, now_ms = step.record, self._store.now_ms()
        pair = await asyncio.to_thread(key_pairs.validate, chain, key, host=record.host, now_ms=now_ms)
        begin_ms, end_ms = pair.not_before_ms, pair.expires_at_ms
        renew_at_ms = decisions.renewal_time(now_ms=now_ms, not_before_ms=begin_ms, expires_at_ms=end_ms)
        stored = StoredCertificate(
            record.issuer, step.source, pair.serial, begin_ms, end_ms, 0 if record.issuer == SECRET else renew_at_ms
        )
        await self._put(
            replace(record, stored=stored, order=None, problem="", remedy=""),
            (certificate_secret(record.host), TLS, {"tls.crt": pair.chain_pem, "tls.key": pair.key_pem}),
        )
        ATTEMPTS.labels(record.issuer, "issued").inc()
        log.info("certificate.issued", host=record.host, issuer=record.issuer, serial=pair.serial)

    async def _put(self, record: HostCertificate, secret: tuple[str, str, Mapping[str, bytes]] | None = None) -> None:
        """Proposes the host's certificate record, together with an optional encrypted secret."""
        async with self._writes:
            command = PutHostCertificate(record, None if secret is None else self._seal(*secret))
            await self._store.propose(command, actor=ACTOR, term=self._term)

    def _seal(self, name: str, type: str, data: Mapping[str, bytes]) -> PutSecret:
        """Returns the command that stores the data as an encrypted secret with minimal history."""
        command = proposals.put_secret(self._backend.state, self._envelope, Metadata(name, NAMESPACE), type, data)
        return replace(command, history_max=min(command.history_max, 1))

    async def _in_thread[T](self, work: Callable[[], T]) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._threads, work)


def _same_work(one: Step, other: Step) -> bool:
    return (one.action, one.source, one.record.namespace) == (other.action, other.source, other.record.namespace)


def _wanted(state: State) -> dict[str, Wanted]:
    """Returns the certificate that the ingresses ask for, by host."""
    ingresses, secrets, wanted = state.table(Ingress), state.table(SecretRecord), {}
    for host, claim in tls_hosts(state).items():
        found = secrets.get((claim.namespace, claim.secret_name))
        edited_at_ms = ingresses[claim.namespace, claim.ingress].updated_at_ms
        secret = None if found is None else found.secret
        wanted[host] = Wanted(claim.namespace, claim.ingress, claim.issuer, edited_at_ms, claim.secret_name, secret)
    return wanted
