"""Implements ExposureService."""

import asyncio
import dataclasses
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from cloudless.aio import work_pool
from cloudless.api.v1 import exposure_pb2 as pb
from cloudless.api.v1.convert import fill, to_proto
from cloudless.changes.change import Intent
from cloudless.changes.finding import Reason
from cloudless.changes.surroundings import Surroundings
from cloudless.changes.ways import Way
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.apps.core import audiences, members
from cloudless.coordinator.apps.core.history import find_app
from cloudless.coordinator.apps.definitions import resources as writes
from cloudless.coordinator.apps.domains import checks, listing, resources
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.changes import StoredState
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
from cloudless.core.containers.image_port import image_port
from cloudless.core.model import Role
from cloudless.core.service import Service
from cloudless.core.sleep import SLEEP
from cloudless.core.syntax.host_names import parse_network
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound
from cloudless.exposure.hosts import HostAudience
from cloudless.host import dns
from cloudless.resources.ingress.authentication import IngressLogin
from cloudless.resources.ingress.hosts import hosts_of
from cloudless.resources.ingress.model import ACME, Ingress, IngressSpec
from cloudless.wording import listed

if TYPE_CHECKING:
    from cloudless.core.spec import Metadata

EXPOSURES_MAX: Final = 5000
_PORT_MAX: Final = 65_535
_OTHER_NETWORKS: Final = "the port also opens to the services on the project's other networks, which need no login"


class Exposures(AcmeHandlers):
    def __init__(self, backend: Backend) -> None:
        super().__init__(backend, check_directory)
        self._users = Users(Envelope.of(backend.keyring))

    async def ListExposures(self, request: pb.ListExposuresRequest, context: object) -> pb.ListExposuresResponse:
        """Returns the exposures and remembered audiences that the caller may see, or only the records."""
        caller, state = current().caller, self._backend.state
        only = None if request.all_namespaces else namespace_or_default(request.namespace)

        def is_shown(namespace: str) -> bool:
            return bool(namespace) and only in (None, namespace) and caller.may(Role.VIEWER, namespace)

        def answer() -> pb.ListExposuresResponse:
            """Builds the response from the visible namespaces."""
            records = [record for key, record in sorted(state.table(HostAudience).items()) if is_shown(key[0])]
            if request.only_records:
                return pb.ListExposuresResponse(records=[to_proto(record, pb.HostAudience) for record in records])
            found = listing.ways_in(state, is_shown)
            remembered = [
                exposure for exposure in listing.remembered(records, found) if request.app in ("", exposure.app)
            ]
            found = [way for way in found if not request.app or listing.app_of(state, way) == request.app]
            shown = [listing.to_message(state, way) for way in found[:EXPOSURES_MAX]]
            omitted = len(found) - len(shown)
            return pb.ListExposuresResponse(exposures=shown, omitted=omitted, remembered=remembered[:EXPOSURES_MAX])

        return await work_pool.compute(caller.share, answer)

    async def PutDomain(self, request: pb.PutDomainRequest, context: object) -> pb.PutDomainResponse:
        """Creates or updates an app's domain in one transaction, and returns the plan and its routes."""
        namespace = namespace_or_default(request.namespace)
        asked = _asked(request, has_provider=bool(self._backend.config.oidc.issuer))

        async def write(stage: Stage) -> pb.PutDomainResponse:
            """Stages the domain's resources, deletes those that it no longer needs, and returns the response."""
            app, own = _app(stage, namespace, request.name)
            stage.intent = Intent(is_edit=True, accepts_reach=request.allow_wider)
            place = Surroundings(StoredState(stage.state), namespace, [app.name])
            wanted = _combined(request, asked, _present(place, asked.host))
            wanted = dataclasses.replace(wanted, image_ports=_image_ports(stage.state, own))
            planned = {
                (resource.kind, resource.metadata.name): resource for resource in resources.planned(app, own, wanted)
            }
            for name in writes.in_order(planned):
                put = stage.request(f"Put{name[0]}")
                fill(planned[name].metadata, put.metadata)
                fill(planned[name].spec, put.spec)
                put.expected_revision = own[name].revision if name in own else 0
                await writes.put(stage, name, put)
            for name in resources.created_for(own, wanted.host).keys() - planned.keys():
                await writes.delete(stage, namespace, name, erase_data=False)
            policies = (
                resource for name, resource in planned.items() if name[0] == "NetworkPolicy" and name not in own
            )
            opened = [policy.finding(Reason.REACH_WIDENED, _OTHER_NETWORKS) for policy in policies]
            is_new = any(name[0] == "Ingress" and name not in own for name in planned)
            changed = "created" if is_new else "updated" if stage.commands else "unchanged"
            response = pb.PutDomainResponse(changed=changed, plan=plan_message([*stage.plan(), *opened]))
            backend = resources.backend_of(_app(stage, namespace, app.name)[1], wanted.host)
            response.service, response.port = backend
            is_chosen = bool(wanted.service and wanted.port) or backend == resources.backend_of(own, wanted.host)
            response.guessed = not is_chosen
            if (root := place.guards(wanted.host).get("/")) is not None:
                fill(root.audience, response.earlier)
            for command in audiences.to_remember(stage.change, stage.state):
                await stage.backend.write(command)
            return response

        response, state = await transact(self._backend, write, dry_run=request.dry_run)
        response = response or pb.PutDomainResponse(changed="updated")
        routes = (way for way in await _ways(state, namespace) if way.host == asked.host)
        response.exposures.extend(listing.to_message(state, route) for route in routes)
        return response

    async def DeleteDomain(self, request: pb.DeleteDomainRequest, context: object) -> pb.DeleteDomainResponse:
        """Deletes the resources created for a domain and forgets its audience; refuses one from files."""
        namespace, host = namespace_or_default(request.namespace), resources.host_of(request.host)

        async def write(stage: Stage) -> None:
            """Stages the deletion of the domain's resources, and forgets the host's audience."""
            place = Surroundings(StoredState(stage.state), namespace, [request.name])
            stage.intent = Intent(is_edit=True)
            # Without a route, the audience belongs to no app, and its last one may be gone.
            if place.routes(host) or not place.guards(host):
                _, own = _app(stage, namespace, request.name)
                if not (created := resources.created_for(own, host)):
                    if any(kind == "Ingress" and host in hosts_of(record.spec) for (kind, _), record in own.items()):
                        message, remedy = f"the app's files route {host}", "remove the route there, and deploy them"
                        raise FailedPrecondition(message, reason="DomainInFiles", remedy=remedy)
                    raise _domain_not_found(host, f"app {request.name}")
                for name in reversed(writes.in_order(created)):
                    await writes.delete(stage, namespace, name, erase_data=False)
            for command in audiences.to_remember(stage.change, stage.state, forgotten=(namespace, request.name, host)):
                await stage.backend.write(command)

        await transact(self._backend, write, dry_run=False)
        return pb.DeleteDomainResponse()

    async def CheckDomain(self, request: pb.CheckDomainRequest, context: object) -> pb.CheckDomainResponse:
        """Checks a domain's DNS, its ingresses' statuses and other ways in, and returns the results."""
        namespace, host = namespace_or_default(request.namespace), resources.host_of(request.host)
        state = self._backend.state
        found = await _ways(state, namespace)
        if not (routes := [way for way in found if way.host == host]):
            raise _domain_not_found(host, f"namespace {namespace}")
        of = Statuses(
            state, self._users, now_ms=self._backend.clock.now_ms(), of_login=login_problems(self._backend)
        ).of
        statuses = [of(state.table(Ingress)[key[1:]]) for key in sorted({route.resource.key for route in routes})]
        addresses = sorted({address for status in statuses for address in status.addresses})
        verdicts = await asyncio.to_thread(dns.verdicts, [host], addresses, where="the coordinator")
        idle, away = _why_idle(state, routes), _absent_nodes(state, routes)
        results: Sequence[checks.Check] = (
            checks.of_dns(host, routes, addresses, verdicts.get(host)),
            *checks.of_statuses(host, statuses, now_ms=self._backend.clock.now_ms(), idle=idle, away=away),
            *checks.of_other_ways(routes, found),
        )
        names = {way.backend.replace("/", " "): listing.service_name(state, way) for way in routes}
        results = tuple(checks.in_own_words(result, names) for result in results)
        offers_acme = await self._offers_acme(state, host)
        return pb.CheckDomainResponse(checks=[result._asdict() for result in results], offers_acme=offers_acme)

    async def _offers_acme(self, state: State, host: str) -> bool:
        """Returns whether the host wants an ACME certificate, no ACME directory is set, and the caller may set one."""
        caller = current().caller
        if chosen(self._backend.config.acme, state).config.directory_url or not caller.may(Role.ADMIN, "*"):
            return False
        wanted = (await work_pool.compute(caller.share, lambda: tls_hosts(state))).get(host)
        return wanted is not None and wanted.issuer == ACME


async def _ways(state: State, namespace: str) -> list[Way]:
    """Lists the routes, ports and buckets of a namespace, in the work pool."""
    return await work_pool.compute(current().caller.share, lambda: listing.ways_in(state, namespace.__eq__))


def _services(state: State, routes: Sequence[Way]) -> list[Service]:
    """Returns the stored services that the routes lead to."""
    keys = ((route.resource.key[1], route.target.removeprefix("service/")) for route in routes)
    return [service for key in keys if (service := state.table(Service).get(key))]


def _absent_nodes(state: State, routes: Sequence[Way]) -> list[str]:
    """Returns the nodes of the first service whose replicas are all on disconnected nodes."""
    for service in _services(state, routes):
        nodes = {endpoint.node_id for endpoint in endpoints_of(state, service)}
        if nodes and all(node and not state.is_ready(node) for node in nodes):
            return sorted(nodes)
    return []


def _why_idle(state: State, routes: Sequence[Way]) -> str:
    """Returns a sentence on the first service behind these routes that sleeps or is stopped, or ""."""
    selection, services = Selection(state), _services(state, routes)
    for record in (state.workloads.get(key) for service in services for key in selection.workloads_of(service)):
        if record is not None and record.stopped_by:
            return f"service {resources.label(record)} {'sleeps' if SLEEP in record.stopped_by else 'is stopped'}"
    return ""


def _app(stage: Stage, namespace: str, name: str) -> tuple[Metadata, members.Members]:
    """Returns the app's metadata and its resources."""
    app = find_app(stage.state, namespace, name).metadata
    return app, members.owned(members.resources_in(stage.state, namespace), app)


def _domain_not_found(host: str, owner: str) -> NotFound:
    remedy = "`cloudlessctl domain list -A` shows all"
    return NotFound(f"{owner} has no domain {host}", reason="DomainNotFound", remedy=remedy)


def _image_ports(state: State, own: members.Members) -> dict[str, int]:
    """Returns the port that each workload's image exposes, as the nodes of its replicas have reported it."""
    workloads = (record.metadata for (kind, _), record in own.items() if kind == "Workload")
    replicas = (replica for workload in workloads for replica in state.replicas_of(workload.namespace, workload.name))
    return {
        replica.workload: port for replica in replicas if (port := image_port(state.spec_of(replica), replica.status))
    }


def _present(place: Surroundings, host: str) -> IngressSpec | None:
    """Returns the restrictions of the host's route, or else those that it remembers. None: it has no audience."""
    if (root := place.guards(host).get("/")) is None:
        return None
    route = next((way for way in place.routes(host).get("/", ()) if way.resource.metadata.name == root.ingress), None)
    return route.resource.spec if route else root.by_hand


def _combined(request: pb.PutDomainRequest, asked: resources.Wanted, present: IngressSpec | None) -> resources.Wanted:
    """Returns the audience asked for, or with `add` its union with the present one. Raises InvalidArgument."""
    if request.anyone or present is None or not request.add:
        if not (request.anyone or asked.login or asked.networks or asked.devices):
            remedy = "choose who gets in: anyone, or users, networks or devices"
            raise InvalidArgument("the domain needs an audience", reason="BadDomain", remedy=remedy)
        return asked
    had, added = present.login or IngressLogin(), asked.login or IngressLogin()
    if unknown := [name for name in asked.removed_users if {name, f"user/{name}"}.isdisjoint(had.users)]:
        remedy = f"its users are {listed(had.users)}" if had.users else "it has no list of users"
        raise InvalidArgument(f"{unknown[0][:80]} is no user of {asked.host}", reason="BadDomain", remedy=remedy)
    login = IngressLogin(
        *(tuple(dict.fromkeys(names)) for names in (had.users + added.users, had.groups + added.groups))
    )
    return dataclasses.replace(
        asked,
        networks=tuple(dict.fromkeys(present.allow_from + asked.networks)),
        devices=present.private or asked.devices,
        login=resources.without(login, asked.removed_users) if login.users or login.groups else None,
    )


def _asked(request: pb.PutDomainRequest, *, has_provider: bool) -> resources.Wanted:
    """Validates the request, and returns the domain that it asks for. Raises InvalidArgument."""
    users, removed = (  # as the login page reads them
        tuple(name if has_provider else name.lower() for name in names)
        for names in (request.users, request.remove_users)
    )
    login = IngressLogin(users, tuple(request.groups)) if users or request.groups else None
    if request.anyone and (login or request.networks or request.devices or removed):
        remedy = "choose anyone, or users, networks or devices"
        raise InvalidArgument("anyone excludes every other audience", reason="BadDomain", remedy=remedy)
    if not 0 <= request.port <= _PORT_MAX:
        raise InvalidArgument(f"{request.port} is not a port", reason="BadDomain", remedy=f"use 1 to {_PORT_MAX}")
    if wrong := [network for network in request.networks if parse_network(network) is None]:
        message = f"{wrong[0][:80]!r} is not an address or a network"
        raise InvalidArgument(message, reason="BadDomain", remedy="write it as 192.0.2.7 or 192.0.2.0/24")
    host = resources.host_of(request.host)
    fields = host, request.service, request.port, tuple(request.networks), request.devices, login
    return resources.Wanted(*fields, removed_users=removed)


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
