"""Computes an ingress's addresses and problems from the state, when the ingress is read."""

from collections.abc import Callable, Iterable, Iterator
from functools import cache, partial
from itertools import islice
from typing import Final

from cloudless.changes.bypasses import Search
from cloudless.changes.change import Resource
from cloudless.changes.protection import is_restricted
from cloudless.changes.surroundings import Surroundings
from cloudless.changes.ways import ways_of
from cloudless.coordinator.access.core.policy.messages import format_finding
from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.fsm.changes import StoredState
from cloudless.coordinator.network.certificates import serving
from cloudless.coordinator.network.certificates.state import find
from cloudless.coordinator.network.core.endpoints import services_touched
from cloudless.coordinator.network.core.served import effective_of, is_ingress_node, served
from cloudless.coordinator.network.ingress.backends import Backends, report_of_node
from cloudless.coordinator.network.ingress.buckets import bucket_problems
from cloudless.coordinator.network.ingress.policies import decide_hosts
from cloudless.coordinator.network.ingress.state import NODES
from cloudless.coordinator.network.ingress.users import Users
from cloudless.coordinator.network.ingress.wanted import is_present
from cloudless.core import allowance
from cloudless.core.access.certificate import READY, CertificateStatus
from cloudless.core.model import Node
from cloudless.core.replacing import replace
from cloudless.exposure.audience import KINDS, NOBODY
from cloudless.resources.ingress.backend_checks import FAILING, PENDING
from cloudless.resources.ingress.closed_ports import TAKEN, IngressClosedPort
from cloudless.resources.ingress.hosts import hosts_of, tls_of
from cloudless.resources.ingress.matching import Route, routes_of
from cloudless.resources.ingress.model import (
    INGRESS_LABEL,
    NONE,
    Ingress,
    IngressNodeReport,
    IngressNodeStatus,
    IngressProblem,
    IngressStatus,
)
from cloudless.resources.proxyconfig.model import ProxyConfig

PROBLEMS_MAX: Final = 32
_DENIALS_MAX: Final = 5
_AUDIENCES_MAX: Final = 5
_RULE_UNITS: Final = 10  # work allowance per rule, including conversion to a message
_REMEDIES: Final = {
    "ProxyMissing": "install haproxy on node {node}",
    "PortTaken": "free the port on node {node}, or change ingress.listen in its agent's settings",
    "ProxyFailed": "read the agent's log on node {node}",
}
OfLogin = Callable[[State, Ingress], Iterable[IngressProblem]]


class Statuses:
    """Computes the statuses of ingresses in one state."""

    def __init__(self, state: State, users: Users, *, now_ms: int, of_login: OfLogin = lambda *_: ()) -> None:
        self.state, self._of_login = state, of_login
        self._users = users
        self._now_ms = now_ms
        self._nodes = sorted(filter(is_ingress_node, state.nodes.values()), key=lambda node: node.id)
        self._backends = Backends(state)
        self._place = cache(partial(Surroundings, StoredState(state)))
        self._search = cache(lambda place, serves: Search(place, place.sharing(serves)))

    def of(self, ingress: Ingress) -> IngressStatus:
        """Returns the ingress's status, which includes the effective spec if it has proxy settings."""
        if ingress.spec.proxy is None:
            return self._of(ingress, None)
        spec, closed, config = effective_of(self.state, ingress)
        configs = (
            proxy for key, proxy in self.state.table(ProxyConfig).items() if key[0] == ingress.metadata.namespace
        )
        revision = max([ingress.revision, *(proxy.revision for proxy in configs)])  # the nodes need theirs too
        status = self._of(replace(ingress, spec=spec, revision=revision), closed)
        return replace(status, effective=spec, proxy_config=config)

    def _of(self, ingress: Ingress, closed: IngressProblem | None) -> IngressStatus:
        """Computes the status of an ingress whose spec is the effective one. `closed` is the problem that closes its
        routes, if any."""
        allowance.spend(_RULE_UNITS * (len(ingress.spec.rules) + 1 + len(self._nodes)))
        key = (ingress.metadata.namespace, ingress.metadata.name)
        reports = {node.id: report_of_node(self.state, node) for node in self._nodes}
        faults = {node.id: _node_problem(node, reports[node.id], ingress) for node in self._nodes}
        answering = [report for report in reports.values() if report is not None and not report.reason]
        some_serve = None in faults.values()
        problems = [replace(fault, warning=some_serve) for fault in faults.values() if fault is not None]
        for node_id, report in reports.items():
            if report is not None and faults[node_id] is None:
                problems += (_port_problem(node_id, port, warning=True) for port in _closed_for(ingress, report))
        if not self._nodes:
            remedy = f"for a node that was installed as root, run: cloudlessctl label node NAME {INGRESS_LABEL}=true"
            problems.append(IngressProblem("NoIngressNode", "no node is labelled for ingress", remedy))
        for finding in decide_hosts(self.state, ingress.metadata, ingress.spec).denials[:_DENIALS_MAX]:
            message = f"it is still served, but denied by {format_finding(finding)}"
            problems.append(
                IngressProblem("HostDenied", message, "remove the host, or change the policy", warning=True)
            )
        problems += bucket_problems(self.state, ingress, self._nodes)
        routes = list(routes_of(ingress.spec))
        problems = [closed, *problems] if closed else [*problems, *self._backends.problems(ingress)]
        problems += self._of_login(self.state, ingress)
        problems += islice(self._bypasses(ingress), _DENIALS_MAX) if is_restricted(ingress.spec) else ()
        if (auth := ingress.spec.basic_auth) is not None:
            users = self._users.of(self.state, key, auth.secret, now_ms=self._now_ms)
            if isinstance(users, IngressProblem):
                problems.append(replace(users, message=f"{users.message}, so every request gets 503"))
        for node_id, report in reports.items():
            problems += _rejections(node_id, report, ingress, routes) if report and report.rejected else ()
        certificates = tuple(
            replace(status, issuer=status.issuer or source.issuer)
            for host, source in tls_of(ingress.spec).items()
            if source.issuer != NONE
            for status in (serving.status_of(self.state, self._certifier(key[0], host), host, now_ms=self._now_ms),)
        )
        problems += _certificate_problems(ingress, certificates)
        if not all(problem.warning or problem.reason == FAILING for problem in problems):  # no probe may follow
            problems = [problem for problem in problems if problem.reason != PENDING]
        ranked = sorted(dict.fromkeys(problems), key=lambda problem: problem.warning)
        ways = ways_of(Resource("Ingress", ingress.metadata, ingress.spec), StoredState(self.state).get)
        audiences = sorted(dict.fromkeys(way.audience for way in ways), key=lambda audience: KINDS.index(audience.kind))
        return IngressStatus(
            audience=audiences[0].kind if audiences else NOBODY,
            open_to="; ".join(map(str, audiences[:_AUDIENCES_MAX])) or NOBODY,
            addresses=tuple(dict.fromkeys(address for report in answering for address in report.addresses)),
            https_addresses=tuple(dict.fromkeys(address for report in answering for address in report.https_addresses)),
            ready=all(problem.warning for problem in ranked),
            problems=tuple(ranked[:PROBLEMS_MAX]),
            certificates=certificates,
            nodes=tuple(
                IngressNodeStatus(node_id, fault is None, fault.message if fault else "")
                for node_id, fault in faults.items()
            ),
        )

    def _bypasses(self, ingress: Ingress) -> Iterator[IngressProblem]:
        """Yields a warning for each path that reaches a restricted ingress's backends without its protection."""
        place = self._place(ingress.metadata.namespace)
        guards = (guard for host in hosts_of(ingress.spec) for guard in place.guards(host).values())
        for guard in (guard for guard in guards if guard.ingress == ingress.metadata.name):
            search = self._search(place, guard.serves)
            for bypass in search.breaches(guard):
                remedy = "close or restrict that way in; if you want it, deploy the app with --allow-wider"
                yield IngressProblem("Bypassed", search.describe(bypass), remedy, guard.host, warning=True)

    def _certifier(self, namespace: str, host: str) -> str:
        """Returns the namespace whose certificate serves a host of `namespace`: another one if the two share the
        host."""
        record = find(self.state, host)
        owner = record and self.state.table(Ingress).get((record.namespace, record.ingress))
        return owner.metadata.namespace if owner and namespace in owner.spec.share_hosts_with else namespace


def _node_problem(node: Node, report: IngressNodeReport | None, ingress: Ingress) -> IngressProblem | None:
    """Returns the first reason why the node does not serve the current ingress, or None."""
    if not is_present(node):
        message = f"ingress node {node.id} is {node.state}"
        return IngressProblem("NodeNotReady", message, f"cloudlessctl describe node {node.id}")
    if report is None:
        remedy = "if this lasts, upgrade its agent"
        return IngressProblem("NodeSilent", f"ingress node {node.id} has not reported on its proxy", remedy)
    if report.reason:
        remedy = _REMEDIES.get(report.reason, "").format(node=node.id)
        return IngressProblem(report.reason, f"node {node.id} runs no proxy: {report.message}", remedy)
    closed = _closed_for(ingress, report)
    listening = {"http": report.addresses, "https": report.https_addresses}
    if closed and {scheme for scheme, listed in listening.items() if listed} <= {port.scheme for port in closed}:
        first = _port_problem(node.id, closed[0], warning=False)
        others = closed[1:]
        message = "; ".join((first.message, *(f"nor port {port.port}: {port.cause}" for port in others)))
        return replace(first, message=message, remedy="; ".join(port.remedy for port in closed))
    if report.table_revision < ingress.revision:
        return IngressProblem("NotApplied", f"node {node.id} has not applied the last change yet")
    return None


def _closed_for(ingress: Ingress, report: IngressNodeReport) -> list[IngressClosedPort]:
    """Returns the node's closed ports that affect the ingress. A firewall does not affect a private one: its devices
    come through a tunnel, for which the agent opens the firewall."""
    return [port for port in report.closed if port.reason == TAKEN or not ingress.spec.private]


def _port_problem(node_id: str, closed: IngressClosedPort, *, warning: bool) -> IngressProblem:
    return IngressProblem(closed.reason, closed.on(node_id), closed.remedy, warning=warning)


def _rejections(
    node_id: str, report: IngressNodeReport, ingress: Ingress, routes: list[Route]
) -> Iterator[IngressProblem]:
    """Yields a problem for each of the ingress's routes and certificates that the node has rejected."""
    prefix = f"{ingress.metadata.namespace}/{ingress.metadata.name}/"
    for route in routes:
        if (why := report.rejected.get(prefix + route.number)) is not None:
            message = f"node {node_id} reports for {route.host}{route.path}: {why}"
            yield IngressProblem("RouteRejected", message, host=route.host)
    for host in hosts_of(ingress.spec):
        if host and (why := report.rejected.get(host)) is not None:
            message = f"node {node_id} cannot use the certificate of {host}: {why}"
            yield IngressProblem("CertificateRejected", message, host=host)


def _certificate_problems(ingress: Ingress, certificates: Iterable[CertificateStatus]) -> Iterator[IngressProblem]:
    """Yields a problem for each certificate that is not ready or not renewed. A missing one is only a warning if the
    ingress did not ask for HTTPS: plain HTTP works meanwhile."""
    sources = tls_of(ingress.spec)
    for cert in certificates:
        name, cause = cert.host or "other hosts", f": {cert.last_error}" if cert.last_error else ""
        if cert.state != READY:
            needed = ingress.spec.redirect_to_https or sources[cert.host].explicit or cert.expires_at_ms
            needed = needed or (
                ingress.spec.redirect_to_https is None and bool(ingress.spec.login or ingress.spec.console)
            )
            message = f"the certificate of {name} is {cert.state}{cause}"
            yield IngressProblem(f"Certificate{cert.state}", message, cert.remedy, cert.host, warning=not needed)
        elif cause:
            message = f"the certificate of {name} is not renewed{cause}"
            yield IngressProblem("CertificateNotRenewed", message, cert.remedy, cert.host, warning=True)


def ingresses_touched(before: State, after: State, changes: Iterable[Change]) -> Iterable[Key]:
    """Returns the ingresses whose status may differ between two states, for watches."""
    changes, ingresses = tuple(changes), after.table(Ingress)
    if not ingresses:
        return ()
    if any(
        change.kind in ("policy", "bucket", "networkpolicy", "proxyconfig", "user", "account") for change in changes
    ):
        return sorted(ingresses)
    applied_before: int | None = None
    for node_id in {change.key for change in changes if change.kind in ("node", NODES.kind)}:
        (was, old), (now, new) = _node_view(before, node_id), _node_view(after, node_id)
        if was != now:
            return sorted(ingresses)
        if old != new:
            applied_before = min(old, new) if applied_before is None else min(applied_before, old, new)
    services = services_touched(before, after, changes)
    secrets = {(change.namespace, change.key) for change in changes if change.kind == "secret"}
    hosts = {change.key for change in changes if change.kind == "certificate"}
    if applied_before is None and not (services or secrets or hosts):
        return ()
    newest_config = max((config.revision for config in after.table(ProxyConfig).values()), default=0)
    return sorted(
        key
        for key, ingress in served(after)
        if (applied_before is not None and max(ingress.revision, newest_config) > applied_before)
        or (ingress.spec.basic_auth is not None and (key[0], ingress.spec.basic_auth.secret) in secrets)
        or any(route.host in hosts or (key[0], route.service) in services for route in routes_of(ingress.spec))
    )


def _node_view(state: State, node_id: str) -> tuple[object, int]:
    """Returns the node's fields that affect ingress statuses, and the revision of its table."""
    node = state.nodes.get(node_id)
    if node is None or not is_ingress_node(node):
        return None, 0
    report = report_of_node(state, node)
    return (node.state, report and replace(report, table_revision=0)), report.table_revision if report else 0
