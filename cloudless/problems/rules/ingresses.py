"""Finds problems of ingresses and their certificates."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from cloudless.exposure.closed import NOT_ENABLED, REMOVED
from cloudless.problems.model import Facts, Problem, Severity
from cloudless.resources.app.taken_down import APP_DOWN
from cloudless.wording import span

if TYPE_CHECKING:
    from cloudless.api.v1 import ingress_pb2

EXPIRING_MS: Final = 14 * 86_400_000


def problems(facts: Facts) -> Iterator[Problem]:
    """Yields each ingress's expiring certificates and status problems, except the expected ones."""
    for ingress in facts.ingresses:
        namespace, name, status = ingress.metadata.namespace, ingress.metadata.name, ingress.status
        yield from _expiring(ingress, facts.now_ms)
        seen: dict[tuple[str, str], int] = {}
        for problem in status.problems:
            if problem.reason == "BackendPending":  # every start of a replica has it
                continue
            if problem.reason in (NOT_ENABLED, APP_DOWN):  # that is what its labels or its user ask for
                continue
            # A fabric need not have an ingress node, although its Kubernetes manifests contain an Ingress.
            mild = problem.warning or not status.nodes or problem.reason in ("NotApplied", REMOVED)
            # Several services or nodes may have the same reason; their order is stable.
            number = seen[problem.reason, problem.host] = seen.get((problem.reason, problem.host), 0) + 1
            yield Problem(
                Severity.WARNING if mild else Severity.CRITICAL,
                "ingress",
                name,
                problem.reason,
                problem.message,
                problem.remedy or f"see `cloudlessctl describe ingress {name} -n {namespace}`",
                namespace,
                part=problem.host + (f"#{number}" if number > 1 else ""),
            )


def _expiring(ingress: ingress_pb2.Ingress, now_ms: int) -> Iterator[Problem]:
    """Yields a warning for each expiring certificate from a secret, which the fabric cannot renew. One with a short
    life counts only in its last fifth."""
    namespace, name = ingress.metadata.namespace, ingress.metadata.name
    for cert in ingress.status.certificates:
        left_ms, life_ms = cert.expires_at_ms - now_ms, cert.expires_at_ms - cert.not_before_ms
        if cert.issuer == "secret" and 0 < left_ms < min(EXPIRING_MS, life_ms // 5):
            cause = f"the certificate of {cert.host or 'other hosts'} expires in {span(left_ms)}"
            step = f"write a new one to the secret that `cloudlessctl describe ingress {name} -n {namespace}` names"
            yield Problem(Severity.WARNING, "ingress", name, "CertificateExpiring", cause, step, namespace, cert.host)
