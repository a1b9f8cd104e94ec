"""Findings about ingresses: why a name does not work."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from cloudless.ctl.resources.ingress import dns
from cloudless.ctl.resources.ingress.resource import hosts, some
from cloudless.findings import OK, PROBLEM, WARNING, Finding

FINDINGS_MAX: Final = 20


def of_ingresses(ingresses: Sequence[Any]) -> list[Finding]:
    """One finding for each cause, however many ingresses it affects."""
    affected: dict[tuple[str, str, str], list[str]] = {}
    for ingress in ingresses:
        for problem in ingress.status.problems:
            # A fabric need not have an ingress node, although its Kubernetes manifests contain an Ingress.
            level = (
                WARNING if problem.warning or not ingress.status.nodes or problem.reason == "NotApplied" else PROBLEM
            )
            name = f"{ingress.metadata.namespace}/{ingress.metadata.name}"
            affected.setdefault((level, problem.message, problem.remedy), []).append(name)
    found = [
        Finding(level, "ingress", f"{some(names)}: {message}", remedy)
        for (level, message, remedy), names in affected.items()
    ]
    addresses = sorted({address for ingress in ingresses for address in ingress.status.addresses})
    wrong = dns.misdirected(dict.fromkeys(host for ingress in ingresses for host in hosts(ingress)), addresses)
    found += [Finding(WARNING, "ingress", text, dns.REMEDY) for text in wrong.values()]
    found.sort(key=lambda finding: finding.level != PROBLEM)
    if len(found) > FINDINGS_MAX:
        more = f"{len(found) - FINDINGS_MAX} more findings"
        found[FINDINGS_MAX:] = [Finding(WARNING, "ingress", more, "cloudlessctl get ingress -A")]
    if ingresses and not found:
        return [Finding(OK, "ingress", f"{len(ingresses)} served at {some(addresses)}")]
    return found
