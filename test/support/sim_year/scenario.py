"""Runs one year, and checks after every step that nothing waits for an admin and that no sole copy has stopped."""

from __future__ import annotations

import itertools
import random
import tempfile
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Final
from unittest import mock

from aioquic import tls
from cryptography import x509
from structlog.testing import capture_logs

from cloudless import admin_context
from cloudless.agent.overlay import quic
from cloudless.api.v1 import auth_pb2, control_pb2
from cloudless.config import CoordinatorConfig, IdentityConfig
from cloudless.coordinator.access.service_accounts.state import PutServiceAccount
from cloudless.coordinator.core import commands
from cloudless.coordinator.network.ingress.issuance.controller import FABRIC_TTL_MS
from cloudless.coordinator.network.ingress.issuance.decisions import renewal_time
from cloudless.coordinator.storage.holders.api import GATEWAY_CERTIFICATE_TTL_MS
from cloudless.core import spec as s
from cloudless.core.model import JoinToken, NodeState, Role, RoleBinding, User
from cloudless.core.replacing import replace
from cloudless.core.rules import defaults
from cloudless.discovery import calls
from cloudless.errors import CloudlessError
from cloudless.identity import trust
from cloudless.identity.ca import CertificateAuthority
from cloudless.identity.csr import make_csr, read_certificate
from cloudless.identity.keys import load_key_pem
from cloudless.identity.spiffe import NODE
from cloudless.resources.serviceaccount.model import ServiceAccountSpec
from cloudless.testing import identity, simloop
from cloudless.testing.fakes import fabric_model
from cloudless.testing.sim_storage.scenario import Outcome
from cloudless.testing.sim_year.calendar import DAY, STEP_MS, STEPS, Calendar
from cloudless.testing.sim_year.coordinator import ModelClock, SimCoordinator
from cloudless.testing.sim_year.devices import Device

_DAY_MS: Final = DAY * STEP_MS
_NODES: Final = ("server", "vps", "pi", "laptop", "stolen")
_SOLE_COPIES: Final = {"server": "db", "vps": "site", "pi": "sensor", "stolen": "notes"}  # pinned workloads, by node
_ISSUERS: Final = {"ingress": FABRIC_TTL_MS, "ACME": 90 * _DAY_MS}


def run_seed(seed: int, *, trace: Callable[[str], None] | None = None, **settings: int) -> Outcome:
    """`settings` replace defaults: those of `identity`, and the workloads' `lease_duration_ms`."""
    violation = ""
    with tempfile.TemporaryDirectory(prefix="sim-year-") as scratch, capture_logs():
        year = Year(random.Random(seed), Path(scratch), settings, trace or (lambda _: None))
        try:
            with mock.patch.object(trust, "open_sync_channel", year.coordinator.channel):
                simloop.run(lambda _: year.run())
        except (AssertionError, CloudlessError) as error:
            violation = f"day {year.step // DAY}: {error}"
    return Outcome(seed, violation, year.step * STEP_MS / 1000, year.step, tuple(sorted(year.counts.items())))


class Year:
    def __init__(self, rng: random.Random, scratch: Path, settings: dict[str, int], trace: Callable[[str], None]):
        self.step, self.counts = 0, Counter[str]()
        self._trace, self._calendar = trace, Calendar(rng)
        self._fabric = fabric = fabric_model.Fabric()
        fabric.observers.append(lambda applied: self.counts.update(f"events {each.type}" for each in applied.events))
        disruption = s.Disruption(lease_duration_ms=settings.pop("lease_duration_ms", 0))
        config = CoordinatorConfig(
            id="c1", data_dir=scratch, identity=replace(IdentityConfig(fabric.state.trust_domain), **settings)
        )
        # The fabric is old enough for its issuing certificate to expire within this year.
        founded = ModelClock(fabric)
        founded.behind_ms = rng.randrange(380, 480) * _DAY_MS
        CertificateAuthority.create(scratch / "ca", config.identity.trust_domain, founded)
        self.coordinator = coordinator = SimCoordinator(config, fabric)
        coordinator.start()
        self._devices = {name: self._enrol(name, rng) for name in _NODES}
        self._contacts = {"vps": calls.Contact("203.0.113.7", 8445, coordinator.address)}
        self._overlay = set(_NODES)  # the nodes that had a session when the coordinator last ran
        self._served = dict.fromkeys([*_ISSUERS, "S3 gateway"], (0, 0))  # certificates: renewal time and expiry
        fabric.apply(commands.PutUser(User("admin", (RoleBinding(Role.ADMIN, "*"),))))
        ttl_ms = config.identity.user_certificate_ttl_ms
        self._user = admin_context.signed(coordinator.authority, "admin", coordinators=(), ttl_ms=ttl_ms).credentials()
        fabric.apply(PutServiceAccount(s.Metadata("app", "default"), ServiceAccountSpec("viewer")))
        plain = s.WorkloadSpec(
            replicas=1, containers=(s.Container("main", image="app:1"),), disruption=disruption, service_account="app"
        )
        fabric.put("web", defaults.spec_of(replace(plain, replicas=3)))
        for node, name in _SOLE_COPIES.items():
            fabric.put(name, defaults.spec_of(replace(plain, placement=s.Placement(node_selector={"at": node}))))

    def _enrol(self, name: str, rng: random.Random) -> Device:
        fabric, config = self._fabric, self.coordinator.config
        authority = identity.Fabric(config.data_dir / "ca", trust_domain=fabric.state.trust_domain, clock=self._clock)
        credentials = authority.member(NODE, name, ttl_ms=config.identity.node_certificate_ttl_ms)
        info, ends_ms = read_certificate(credentials.chain_pem), fabric.now_ms + config.identity.token_ttl_ms
        fabric.apply(
            commands.CreateToken(JoinToken(name, name, labels={"at": name}, max_uses=1, expires_at_ms=ends_ms))
        )
        fabric.apply(commands.EnrollNode(name, name, info.public_key_sha256, info.serial, info.expires_at_ms))
        return Device(credentials, self.coordinator, rng, has_rtc=name != "pi")

    @property
    def _clock(self) -> ModelClock:
        return self.coordinator.clock

    async def run(self) -> None:
        for self.step in range(STEPS):
            self._switch()
            if self.coordinator.up:
                await self._serve()
                if self.step % DAY == 2 and self._calendar.is_on("user", self.step):
                    self._run_a_command()
            self._check()
            self._fabric.now_ms += STEP_MS
        assert not self.counts["events security.identity_conflict"], "a node was taken for its own copy"

    def _note(self, what: str, detail: str = "") -> None:
        self.counts[what] += 1
        self._trace(f"day {self.step / DAY:5.1f} {what} {detail}")

    def _switch(self) -> None:
        coordinator, calendar, step = self.coordinator, self._calendar, self.step
        if step in calendar.moves:
            coordinator.address = f"192.168.{1 + step // 250}.{2 + step % 250}:8443"
            coordinator.sessions.clear()
            self._note("address changes", coordinator.address)
        if coordinator.up != calendar.is_on("coordinator", step):
            self._note("coordinator stops" if coordinator.up else "coordinator starts")
            coordinator.stop() if coordinator.up else coordinator.start()
        for name, device in self._devices.items():
            if device.on != calendar.is_on(name, step):
                self._note("devices switched off" if device.on else "devices switched on", name)
                device.power_off() if device.on else device.boot()

    async def _serve(self) -> None:
        coordinator, fabric = self.coordinator, self._fabric
        await coordinator.step()
        if self.step >= self._calendar.stolen.start and "stolen" in fabric.state.nodes:
            fabric.apply(commands.RemoveNode("stolen", force=True))
        before = set(coordinator.sessions)
        for name, device in self._devices.items():
            if device.on and not device.connected and (name in fabric.state.nodes or device.runs()):
                await self._connect(device)
            if device.connected and await device.renew_if_due():
                self.counts["node certificates renewed"] += 1
        changed = self._report_states() or before != coordinator.sessions
        if changed or fabric.wake_at_ms:
            fabric.advance(0)
        self._renew_served()
        self._overlay = set(coordinator.sessions)
        # A session renews its lease every hour, but only the last renewal before a break has an effect.
        after = self.step + 1
        stays = self._calendar.is_on("coordinator", after) and after not in self._calendar.moves
        for name in sorted(coordinator.sessions):
            if changed or self.step % 3 == 0 or not (stays and self._calendar.is_on(name, after)):
                self._devices[name].take_assignments()
        if changed and "server" in coordinator.sessions:
            self._use_service_account()

    async def _connect(self, device: Device) -> None:
        coordinator, name = self.coordinator, device.name
        called = calls.to_call(self._contacts, here=coordinator.address, connected=coordinator.sessions)
        # On the LAN, mDNS yields the address. The node on the internet learns it only from a call.
        hints = [coordinator.address] if name not in self._contacts or name in called else []
        try:
            await device.connect(hints)
        except CloudlessError as error:
            if name in self._fabric.state.nodes:
                raise AssertionError(f"{name} needs an admin: {error.reason}: {error.message}") from None
            self._note("removed devices refused")
            assert not device.runs(), "a removed device keeps running its replicas"
            return
        assert name in self._fabric.state.nodes, "a removed device returned"
        if name in self._contacts:
            self._contacts[name] = replace(self._contacts[name], through=coordinator.address)

    def _report_states(self) -> bool:
        """The failure detector. A step is far longer than its timeouts."""
        fabric, index = self._fabric, self._fabric.index
        for name, node in sorted(fabric.state.nodes.items()):
            if name in self.coordinator.sessions and node.state is not NodeState.READY:
                fabric.apply(commands.ReportNode(name, NodeState.READY, "connected", fabric_model.device()))
            elif name not in self.coordinator.sessions and node.state is NodeState.READY:
                for state in (NodeState.UNREACHABLE, NodeState.LOST):
                    fabric.apply(commands.ReportNode(name, state, "silent"))
        return fabric.index != index

    def _renew_served(self) -> None:
        now_ms, last_ms = self._fabric.now_ms, self.coordinator.authority.issuing_expires_at_ms
        for name, ttl_ms in _ISSUERS.items():
            if now_ms >= self._served[name][0]:
                ends_ms = now_ms + ttl_ms if name == "ACME" else min(now_ms + ttl_ms, last_ms)
                self._served[name] = renewal_time(now_ms=now_ms, not_before_ms=now_ms, expires_at_ms=ends_ms), ends_ms
                self.counts[f"{name} certificates renewed"] += 1
        # The gateway asks for a certificate whenever its node has a new one.
        issued_ms = self._devices["server"].credentials.not_before_ms
        self._served["S3 gateway"] = 0, min(issued_ms + GATEWAY_CERTIFICATE_TTL_MS, last_ms)

    def _use_service_account(self) -> None:
        (replica,) = self._fabric.ready("db")
        request = auth_pb2.IssueReplicaTokenRequest(replica_id=replica.id)
        answer = self.coordinator.serve("IssueReplicaToken", request, self._devices["server"].credentials)
        self.coordinator.tokens.verify(answer.bearer_token)

    def _run_a_command(self) -> None:
        """As cloudlessctl: follows after a refusal, and renews after a successful command."""
        coordinator, now_ms = self.coordinator, self._fabric.now_ms
        try:
            if now_ms >= self._user.expires_at_ms:
                self._user = trust.follow(self._user, [coordinator.address])
            coordinator.admit(self._user)
        except CloudlessError as error:
            raise AssertionError(f"the user needs an admin: {error.reason}") from None
        if now_ms >= self._user.renew_at_ms:
            csr_der = make_csr(load_key_pem(self._user.key_pem), self._user.spiffe_id)
            request = control_pb2.RenewUserCertificateRequest(csr_der=csr_der)
            answer = coordinator.serve("RenewUserCertificate", request, self._user)
            self._user = self._user.renewed(answer.certificate_chain_pem.encode())
            self._note("user certificates renewed")

    def _check(self) -> None:
        for node, workload in _SOLE_COPIES.items():
            device = self._devices[node]
            if device.on and (node != "stolen" or self.step < self._calendar.stolen.start):
                assert workload in device.runs(), f"the sole copy of {workload} has stopped"
        for name, (_, ends_ms) in self._served.items():
            assert self._fabric.now_ms < ends_ms, f"the {name} certificate has expired"
        if self.step % (30 * DAY if self.coordinator.up else DAY) == 0:
            members = [self._devices[name] for name in sorted(self._overlay) if self._devices[name].on]
            for one, other in itertools.permutations(members, 2):
                leaf, *chain = x509.load_pem_x509_certificates(other.credentials.chain_pem)
                try:
                    quic.verify(leaf, chain, one.credentials, now_ms=one.clock.now_ms())
                except tls.Alert as error:
                    raise AssertionError(f"the overlay of {one.name} refuses {other.name}: {error}") from None
                self.counts["overlay handshakes"] += 1
