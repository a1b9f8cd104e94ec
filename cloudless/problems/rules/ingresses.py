"""Problems of ingresses and their certificates."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.problems.model import Facts, Problem, Severity


def problems(facts: Facts) -> Iterator[Problem]:
    for ingress in facts.ingresses:
        namespace, name, status = ingress.metadata.namespace, ingress.metadata.name, ingress.status
        seen: dict[tuple[str, str], int] = {}
        for each in status.problems:
            # A fabric need not have an ingress node, although its Kubernetes manifests contain an Ingress.
            mild = each.warning or not status.nodes or each.reason == "NotApplied"
            # Several services or nodes may have the same reason; their order is stable.
            number = seen[each.reason, each.host] = seen.get((each.reason, each.host), 0) + 1
            yield Problem(
                Severity.WARNING if mild else Severity.CRITICAL,
                "ingress",
                name,
                each.reason,
                each.message,
                each.remedy or f"see `cloudlessctl describe ingress {name} -n {namespace}`",
                namespace,
                part=each.host + (f"#{number}" if number > 1 else ""),
            )
