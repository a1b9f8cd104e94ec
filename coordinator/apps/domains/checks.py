"""Explains whether a host works, from the statuses of its ingresses and its DNS records. Pure."""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from cloudless.changes import ways
from cloudless.changes.ways import Way
from cloudless.core.access.certificate import READY
from cloudless.exposure.audience import DEVICES
from cloudless.resources.app.taken_down import APP_DOWN
from cloudless.resources.ingress import backend_checks
from cloudless.resources.ingress.model import FABRIC, IngressProblem, IngressStatus
from cloudless.wording import listed, span

OK: Final = "ok"
PENDING: Final = "pending"
WARNING: Final = "warning"
FAILED: Final = "failed"
_PASSING: Final = ("NotApplied", "NodeSilent", "CertificatePending", backend_checks.PENDING)
_OF_LOGIN: Final = ("NoLoginPage", "UserUnknown", "NoPassword")
_OF_BACKEND: Final = ("Backend", "Service", "Port", "NoEndpoint", "NoReadyReplica", "Bucket", "RouteRejected", APP_DOWN)
_CLOSING: Final = {
    ways.PORT: "in a Compose file, replace ports with expose",
    ways.ROUTE: "unless that is meant, restrict it too",
    ways.BUCKET: "set the bucket's publicAccess to site",
}


class Check(NamedTuple):
    name: str
    state: str
    message: str
    remedy: str = ""


def in_own_words(check: Check, names: Mapping[str, str]) -> Check:
    """Replaces each phrase such as "service blog-web" in the message with the name in the user's file, from `names`."""
    message = re.sub(r"service ([a-z0-9-]+)", lambda found: f"service {names.get(found[0]) or found[1]}", check.message)
    return check._replace(message=message)


def of_dns(host: str, routes: Sequence[Way], addresses: Sequence[str], wrong: str | None) -> Check:
    """Returns the DNS check of a host. `wrong` is empty if the records are right, and None if they are not known."""
    nodes = listed(sorted({address.rpartition(":")[0].strip("[]") for address in addresses}))
    if all(route.audience.kind == DEVICES and not route.audience.networks for route in routes):
        return Check("DNS", OK, "the gateway resolves the name for private devices")
    if host.endswith(".localhost"):
        return Check("DNS", OK, "browsers resolve the name to their own machine")
    if not addresses:
        return Check("DNS", PENDING, "it is checked once an ingress node serves")
    if wrong is None:
        return Check("DNS", WARNING, f"{host} could not be looked up", f"check that it points to {nodes}")
    if wrong:
        remedy = f"at your DNS provider, point {host} to {nodes}; behind a router or a CDN, to that instead"
        return Check("DNS", WARNING, wrong, remedy)
    return Check("DNS", OK, f"{host} points to an ingress node")


def of_statuses(
    host: str, statuses: Sequence[IngressStatus], *, now_ms: int, idle: str = "", away: Sequence[str] = ()
) -> Iterator[Check]:
    """Yields the checks of a host's proxy, login, certificate and backend. `idle`: why the backend has no replica to
    ask, although nothing is wrong. `away`: the disconnected nodes that have all replicas of a service; the probes
    notice that only later."""
    problems = [problem for status in statuses for problem in status.problems if problem.host in ("", host)]
    problems = [problem for problem in problems if problem.reason != "Bypassed"]  # see `of_other_ways`
    of_certificate = [problem for problem in problems if problem.reason.startswith("Certificate")]
    of_backend = [
        problem for problem in problems if problem.reason.startswith(_OF_BACKEND) and problem.reason != "PortTaken"
    ]
    of_login = [problem for problem in problems if problem.reason in _OF_LOGIN]
    of_proxy = [problem for problem in problems if problem not in (*of_certificate, *of_backend, *of_login)]
    nodes = sorted({entry.node for status in statuses for entry in status.nodes if entry.serving})
    yield (proxy := _check("Proxy", of_proxy, f"it is served by {listed(nodes)}"))
    yield from (_check("Login", [problem], "") for problem in dict.fromkeys(of_login))
    issuers = {
        cert.issuer for status in statuses for cert in status.certificates if cert.host == host and cert.state == READY
    }
    if not of_certificate and not issuers:
        yield Check("Certificate", WARNING, "it has none, so it is served without HTTPS")
    elif not of_certificate and FABRIC in issuers:
        yield Check("Certificate", OK, "it is from the fabric's CA, so browsers warn until they trust that")
    else:
        yield _with_next_attempt(_check("Certificate", of_certificate, "it is valid"), host, statuses, now_ms)
    if proxy.state in (PENDING, FAILED) and not of_backend:
        yield Check("Backend", PENDING, "it is checked once an ingress node serves")
    elif away and all(problem.reason in _PASSING for problem in of_backend):
        message = f"it has replicas only on {listed(away)}, which the coordinator does not reach"
        yield Check("Backend", WARNING, message, f"cloudlessctl describe node {away[0]}")
    elif idle and not of_backend:
        step = "a visit wakes it" if idle.endswith("sleeps") else "start it"
        yield Check("Backend", WARNING, f"it is not checked, because {idle}", f"{step}; then check again")
    else:
        yield _check("Backend", of_backend, "it is ready")


def _with_next_attempt(check: Check, host: str, statuses: Sequence[IngressStatus], now_ms: int) -> Check:
    """Adds the time of the next attempt to a failed check, which stays until then even if its cause is fixed."""
    times_ms = [cert.next_attempt_at_ms for status in statuses for cert in status.certificates if cert.host == host]
    if check.state == OK or (left_ms := max(times_ms, default=0) - now_ms) <= 0:
        return check
    return check._replace(message=f"{check.message}; the fabric tries again in {span(max(left_ms, 1000))}")


def _check(name: str, problems: Sequence[IngressProblem], otherwise: str) -> Check:
    """Returns a check that reports the worst of the problems, or an OK one with the message `otherwise`."""
    if not problems:
        return Check(name, OK, otherwise)
    worst = min(problems, key=lambda problem: (problem.reason in _PASSING, problem.warning))
    state = PENDING if worst.reason in _PASSING else WARNING if worst.warning else FAILED
    return Check(name, state, worst.message, worst.remedy)


def of_other_ways(routes: Sequence[Way], others: Sequence[Way]) -> Iterator[Check]:
    """Yields a warning for each port, host or bucket that reaches the same service with fewer restrictions."""
    roots = [route for route in routes if route.path == "/"]
    for other in others:
        bypassed = (root for root in roots if root.target == other.target.partition(":")[0].partition(" ")[0])
        if any(other.audience.drops_a_restriction(root.audience) for root in bypassed):
            message = f"{other.address} leads to the same service, and is open to {other.audience}"
            if other.type == ways.BUCKET:
                message = f"the S3 endpoints serve the same objects to {other.audience}"
            yield Check("Bypass", WARNING, message, _CLOSING[other.type])
