"""ExposureService."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any, Final

from cloudless.aio import work_pool
from cloudless.api.v1 import exposure_pb2 as pb
from cloudless.api.v1.convert import fill
from cloudless.changes.change import Intent
from cloudless.changes.finding import Finding, Reason
from cloudless.changes.ways import Way
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.apps.core import members
from cloudless.coordinator.apps.core.history import find_app
from cloudless.coordinator.apps.definitions import resources as writes
from cloudless.coordinator.apps.domains import checks, listing, resources
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.acme.choice import chosen
from cloudless.coordinator.network.acme.handlers import AcmeHandlers
from cloudless.coordinator.network.core.endpoints import Selection, endpoints_of
from cloudless.coordinator.network.ingress.api import login_problems
from cloudless.coordinator.network.ingress.issuance.directory_check import check_directory
from cloudless.coordinator.network.ingress.status import Statuses
from cloudless.coordinator.network.ingress.users import Users
from cloudless.coordinator.network.ingress.wanted import tls_hosts
from cloudless.coordinator.rpc.access import (
    ANY_USER,
    CLUSTER_ADMIN,
    in_filter,
    in_namespace,
    namespace_or_default,
    operate,
    view_visible,
)
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import READ, WRITE, Method, Servicer
from cloudless.coordinator.rpc.review import plan_message
from cloudless.coordinator.rpc.staging import Stage, transact
from cloudless.core.model import Role
from cloudless.core.service import Service
from cloudless.core.sleep import SLEEP
from cloudless.core.syntax.host_names import parse_network
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound
from cloudless.host import dns
from cloudless.resources.ingress.authentication import IngressLogin
from cloudless.resources.ingress.hosts import hosts_of
from cloudless.resources.ingress.model import ACME, Ingress

EXPOSURES_MAX: Final = 5000
_PORT_MAX: Final = 65_535
_OTHER_NETWORKS: Final = "the port also opens to the services on the project's other networks, which need no login"


class Exposures(AcmeHandlers):
    def __init__(self, backend: Backend) -> None:
        super().__init__(backend, check_directory)
        self._users = Users(Envelope.of(backend.keyring))

    async def ListExposures(self, request: pb.ListExposuresRequest, context: Any) -> pb.ListExposuresResponse:
        caller, state = current().caller, self._backend.state
        only = None if request.all_namespaces else namespace_or_default(request.namespace)

        def answer() -> pb.ListExposuresResponse:
            found = listing.ways_in(state, lambda each: only in (None, each) and caller.may(Role.VIEWER, each))
            found = [each for each in found if not request.app or listing.app_of(state, each) == request.app]
            shown = [listing.to_message(state, each) for each in found[:EXPOSURES_MAX]]
            return pb.ListExposuresResponse(exposures=shown, omitted=len(found) - len(shown))

        return await work_pool.compute(caller.share, answer)

    async def PutDomain(self, request: pb.PutDomainRequest, context: Any) -> pb.PutDomainResponse:
        namespace, wanted = (
            namespace_or_default(request.namespace),
            _wanted(request, has_provider=bool(self._backend.config.oidc.issuer)),
        )

        async def write(stage: Stage) -> tuple[str, list[Finding]]:
            app, own = _app(stage, namespace, request.name)
            planned = {(each.kind, each.metadata.name): each for each in resources.planned(app, own, wanted)}
            for name in writes.in_order(planned):
                put = stage.request(f"Put{name[0]}")
                fill(planned[name].metadata, put.metadata)
                fill(planned[name].spec, put.spec)
                put.expected_revision = own[name].revision if name in own else 0
                await writes.put(stage, name, put)
            for name in resources.created_for(own, wanted.host).keys() - planned.keys():
                await writes.delete(stage, namespace, name, erase_data=False)
            policies = (each for name, each in planned.items() if name[0] == "NetworkPolicy" and name not in own)
            opened = [each.finding(Reason.REACH_WIDENED, _OTHER_NETWORKS) for each in policies]
            is_new = any(name[0] == "Ingress" and name not in own for name in planned)
            return "created" if is_new else "updated" if stage.commands else "unchanged", [*stage.plan(), *opened]

        outcome, state = await transact(self._backend, write, dry_run=request.dry_run)
        changed, findings = outcome or ("updated", [])
        routes = (each for each in await _ways(state, namespace) if each.host == wanted.host)
        exposures = [listing.to_message(state, each) for each in routes]
        return pb.PutDomainResponse(changed=changed, exposures=exposures, plan=plan_message(findings))

    async def DeleteDomain(self, request: pb.DeleteDomainRequest, context: Any) -> pb.DeleteDomainResponse:
        namespace, host = namespace_or_default(request.namespace), resources.host_of(request.host)

        async def write(stage: Stage) -> None:
            _, own = _app(stage, namespace, request.name)
            if not (created := resources.created_for(own, host)):
                if any(kind == "Ingress" and host in hosts_of(each.spec) for (kind, _), each in own.items()):
                    message, remedy = f"the app's files route {host}", "remove the route there, and deploy them"
                    raise FailedPrecondition(message, reason="DomainInFiles", remedy=remedy)
                raise _unknown(host, f"app {request.name}")
            for name in reversed(writes.in_order(created)):
                await writes.delete(stage, namespace, name, erase_data=False)

        await transact(self._backend, write, dry_run=False)
        return pb.DeleteDomainResponse()

    async def CheckDomain(self, request: pb.CheckDomainRequest, context: Any) -> pb.CheckDomainResponse:
        namespace, host = namespace_or_default(request.namespace), resources.host_of(request.host)
        state = self._backend.state
        found = await _ways(state, namespace)
        if not (routes := [each for each in found if each.host == host]):
            raise _unknown(host, f"namespace {namespace}")
        of = Statuses(
            state, self._users, now_ms=self._backend.clock.now_ms(), of_login=login_problems(self._backend)
        ).of
        statuses = [of(state.table(Ingress)[key[1:]]) for key in sorted({each.resource.key for each in routes})]
        addresses = sorted({each for status in statuses for each in status.addresses})
        verdicts = await asyncio.to_thread(dns.verdicts, [host], addresses, where="the coordinator")
        idle, away = _why_idle(state, routes), _absent_nodes(state, routes)
        results = (
            checks.of_dns(host, routes, addresses, verdicts.get(host)),
            *checks.of_statuses(host, statuses, now_ms=self._backend.clock.now_ms(), idle=idle, away=away),
            *checks.of_other_ways(routes, found),
        )
        offers_acme = await self._offers_acme(state, host)
        return pb.CheckDomainResponse(checks=[each._asdict() for each in results], offers_acme=offers_acme)

    async def _offers_acme(self, state: State, host: str) -> bool:
        caller = current().caller
        if chosen(self._backend.config.acme, state).config.directory_url or not caller.may(Role.ADMIN, "*"):
            return False
        wanted = (await work_pool.compute(caller.share, lambda: tls_hosts(state))).get(host)
        return wanted is not None and wanted.issuer == ACME


async def _ways(state: State, namespace: str) -> list[Way]:
    return await work_pool.compute(current().caller.share, lambda: listing.ways_in(state, namespace.__eq__))


def _services(state: State, routes: Sequence[Way]) -> list[Service]:
    keys = ((each.resource.key[1], each.target.removeprefix("service/")) for each in routes)
    return [service for key in keys if (service := state.table(Service).get(key))]


def _absent_nodes(state: State, routes: Sequence[Way]) -> list[str]:
    """Returns the nodes of the first service whose replicas are all on disconnected nodes."""
    for service in _services(state, routes):
        nodes = {each.node_id for each in endpoints_of(state, service)}
        if nodes and all(node and not state.is_ready(node) for node in nodes):
            return sorted(nodes)
    return []


def _why_idle(state: State, routes: Sequence[Way]) -> str:
    selection, services = Selection(state), _services(state, routes)
    for record in (state.workloads.get(key) for each in services for key in selection.workloads_of(each)):
        if record is not None and record.stopped_by:
            return f"workload/{record.metadata.name} {'sleeps' if SLEEP in record.stopped_by else 'is stopped'}"
    return ""


def _app(stage: Stage, namespace: str, name: str) -> tuple[Any, members.Members]:
    """Its metadata and its resources."""
    stage.intent, app = Intent(is_edit=True), find_app(stage.state, namespace, name).metadata
    return app, members.owned(members.resources_in(stage.state, namespace), app)


def _unknown(host: str, owner: str) -> NotFound:
    remedy = "`cloudlessctl domain list -A` shows all"
    return NotFound(f"{owner} has no domain {host}", reason="DomainNotFound", remedy=remedy)


def _wanted(request: pb.PutDomainRequest, *, has_provider: bool) -> resources.Wanted:
    users = tuple(each if has_provider else each.lower() for each in request.users)  # as the login page reads them
    login = IngressLogin(users, tuple(request.groups)) if users or request.groups else None
    if request.anyone == bool(login or request.networks or request.devices):
        message = "anyone excludes every other audience" if request.anyone else "the domain needs an audience"
        raise InvalidArgument(message, reason="BadDomain", remedy="choose anyone, or users, networks or devices")
    if not 0 <= request.port <= _PORT_MAX:
        raise InvalidArgument(f"{request.port} is not a port", reason="BadDomain", remedy=f"use 1 to {_PORT_MAX}")
    if wrong := [each for each in request.networks if parse_network(each) is None]:
        message = f"{wrong[0][:80]!r} is not an address or a network"
        raise InvalidArgument(message, reason="BadDomain", remedy="write it as 192.0.2.7 or 192.0.2.0/24")
    host = resources.host_of(request.host)
    return resources.Wanted(host, request.service, request.port, tuple(request.networks), request.devices, login)


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["ExposureService"],
        Exposures,
        (
            Method("ListExposures", view_visible(in_filter), READ, "GET /v1/exposures"),
            Method("PutDomain", operate(in_namespace), WRITE, "POST /v1/apps/{name}/domains:put"),
            Method("DeleteDomain", operate(in_namespace), WRITE, "POST /v1/apps/{name}/domains:delete"),
            # It sends a DNS query, so a viewer may not ask.
            Method("CheckDomain", operate(in_namespace), READ, "GET /v1/domains:check"),
            Method("GetAcme", ANY_USER, READ, "GET /v1/acme"),
            Method("PutAcme", CLUSTER_ADMIN, WRITE, "PUT /v1/acme"),
            Method("DeleteAcme", CLUSTER_ADMIN, WRITE, "DELETE /v1/acme"),
        ),
    ),
)
