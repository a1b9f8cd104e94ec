"""Turns the probes of ingress nodes into problems, with their likely causes. Pure."""

from collections.abc import Iterator, Mapping
from typing import Final

from cloudless.core.replacing import replace
from cloudless.resources.ingress import backend_checks as checks
from cloudless.resources.ingress.backend_checks import IngressBackendChecks, IngressBackendFailure, ReplicaListeners
from cloudless.resources.ingress.matching import Route
from cloudless.resources.ingress.model import IngressProblem

_SET_PORT: Final = "with `domain add --port`, the proxy's port label or the service's targetPort"


class Verdicts:
    """Judges backends by the probe results of the ingress nodes that report them."""

    def __init__(self, reported: Mapping[str, IngressBackendChecks]) -> None:
        self._answered = {node: frozenset(result.answered) for node, result in reported.items()}
        self._failures = {
            node: {failure.backend: failure for failure in result.failures} for node, result in reported.items()
        }

    def problems(self, backend: str, route: Route, ports: Mapping[str, int]) -> Iterator[IngressProblem]:
        """Yields a backend's problems as each node's probes show them. `ports` has the ports of its present endpoints
        by id, and is empty while it sleeps."""
        answering = {node for node, answered in self._answered.items() if not answered.isdisjoint(ports)}
        for node, failures in self._failures.items():
            failure = failures.get(backend)
            is_present = failure is not None and failure.endpoint in ports
            if node in answering:
                if failure is not None and is_present and _lasts(failure, failure.endpoint_failing_s):
                    problem = self._problem(node, failure, route, ports)
                    yield replace(problem, message=f"one replica of {problem.message}", warning=True)
                continue
            # A backend that slept before its grace was over would otherwise never be judged.
            if failure is not None and _lasts(failure, failure.backend_failing_s if ports else _asleep_s(failure)):
                problem = self._problem(node, failure, route, ports)
                yield replace(problem, warning=bool(answering) or failure.cause == checks.ERRORS)
            if failure is not None and is_present:
                if not _lasts(failure, failure.endpoint_failing_s):
                    yield replace(self._problem(node, failure, route, ports), reason=checks.PENDING, warning=True)
            elif ports:
                yield IngressProblem(checks.PENDING, f"service {route.service} has not answered yet", warning=True)

    def _problem(
        self, node: str, failure: IngressBackendFailure, route: Route, ports: Mapping[str, int]
    ) -> IngressProblem:
        port = ports.get(failure.endpoint) or failure.port or next(iter(ports.values()), 0)
        what, remedy = _explanation(failure, route, port, node)
        return IngressProblem(checks.FAILING, f"service {route.service} {what}", remedy)


def _lasts(failure: IngressBackendFailure, failing_s: int) -> bool:
    """Returns whether a failure has outlasted its grace period, which differs if the app may still be starting."""
    listeners = failure.listeners
    may_be_starting = failure.cause in (checks.REFUSED, checks.CLOSED) and listeners in (None, ReplicaListeners())
    return failing_s >= (checks.START_S if may_be_starting else checks.GRACE_S)


def _asleep_s(failure: IngressBackendFailure) -> int:
    """Returns the failure time to assume for a sleeping backend: at least the grace period."""
    return max(failure.backend_failing_s, checks.GRACE_S)


def _explanation(failure: IngressBackendFailure, route: Route, port: int, node: str) -> tuple[str, str]:
    """Returns what is wrong with the service, as the predicate of a sentence, and the remedy."""
    at, cause, detail = f"on port {port}" if port else "on its port", failure.cause, failure.detail
    logs = f"read the output of replica {failure.replica_id} with `cloudlessctl logs`"
    if not failure.replica_id:
        logs = "check the server at the service's external address"
    if cause in (checks.REFUSED, checks.CLOSED, checks.UNREACHABLE) and (found := _listens_elsewhere(failure, port)):
        return f"does not answer {at}: {found[0]}", found[1] or logs
    if cause == checks.REFUSED:
        return f"refuses connections {at}", f"check that it listens on that port at 0.0.0.0, and {logs}"
    if cause == checks.UNREACHABLE:
        what = f"accepts no connection {at} from ingress node {node}"
        path = f"that `cloudlessctl describe node {node}` shows a path to it"
        return what, f"check that the replica's node is on, {path}, and any firewall"
    if cause == checks.PROTOCOL and detail:
        remedy = f"set the rule's protocol, or the scheme in the proxy's labels, to {detail}"
        return f"speaks {detail} {at}, but the route uses {route.protocol}", remedy
    if cause == checks.PROTOCOL:
        return f"does not speak {route.protocol} {at}", "name the port of its web server, or publish this one as TCP"
    if cause == checks.CERTIFICATE:
        remedy = "set backendTls.ca and backendTls.serverName of the ingress to match it"
        return f"has a certificate {at} that the proxy rejects: {detail}", remedy
    if cause == checks.ERRORS:
        return f"answers most requests with status {detail}", logs
    if cause == checks.TIMEOUT:
        return f"accepts connections {at}, but does not answer in time", logs
    return f"closes connections {at} without an answer", logs


def _listens_elsewhere(failure: IngressBackendFailure, port: int) -> tuple[str, str] | None:
    """Returns where the replica listens instead of on `port`, and the remedy; None if that is not the cause."""
    found = failure.listeners
    if found is None or not port or port in found.ports:
        return None
    everywhere = "make the application listen on 0.0.0.0"
    if port in found.loopback_ports:
        return "it listens there only on 127.0.0.1", everywhere
    if found.ports:
        which = f"port {found.ports[0]}" if len(found.ports) == 1 else "one of these"
        return f"it listens on {_format_ports(found.ports)}", f"route to {which}: {_SET_PORT}"
    if found.loopback_ports:
        return (
            f"it listens only on 127.0.0.1, on {_format_ports(found.loopback_ports)}",
            f"{everywhere}, and route to its port",
        )
    return "it listens on no port", ""


def _format_ports(ports: tuple[int, ...]) -> str:
    return f"port{'s' if len(ports) > 1 else ''} {', '.join(map(str, ports))}"
