"""Adds to each problem what a page needs: a name that users know, its app, and its actions."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from cloudless.core.syntax.labels import APP
from cloudless.problems.actions import actions_of
from cloudless.problems.model import Facts, Problem

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from cloudless.api.v1 import ingress_pb2


def completed(problems: Iterable[Problem], facts: Facts) -> list[Problem]:
    """Returns the problems with their app, title and actions filled in."""
    if not (problems := list(problems)):
        return []
    resources = _resources(facts)
    return [
        _completed(problem, resources.get((problem.kind, problem.namespace, problem.name)), facts)
        for problem in problems
    ]


def _resources(facts: Facts) -> dict[tuple[str, str, str], Message]:
    """Returns all resources in the facts by kind, namespace and name."""
    lists: dict[str, Sequence[Any]] = {
        "app": facts.apps,
        "bucket": facts.buckets,
        "ingress": facts.ingresses,
        "service": facts.services,
        "volume": facts.volumes,
        "workload": facts.workloads or (),
    }
    found = {
        (kind, item.metadata.namespace, item.metadata.name): item for kind, items in lists.items() for item in items
    }
    found |= {("node", "", view.node.id): view for view in facts.nodes or ()}
    return found | {("workflow", pipeline.namespace, pipeline.workflow): pipeline for pipeline in facts.pipelines}


def _completed(problem: Problem, resource: Any, facts: Facts) -> Problem:
    """Returns the problem with its app, title and actions filled in."""
    app = resource.metadata.labels.get(APP, "") if hasattr(resource, "metadata") else ""
    return replace(
        problem,
        app=problem.name if problem.kind == "app" else app,
        title=_routes(resource) if problem.kind == "ingress" else "",
        actions=actions_of(problem, resource, facts),
    )


def _routes(ingress: ingress_pb2.Ingress) -> str:
    """Returns the ingress's first route as a title, because a name that comes from a proxy's labels ends in a
    digest."""
    routes = list(dict.fromkeys(rule.host + rule.path.rstrip("/") for rule in ingress.spec.rules if rule.host))
    return f"{routes[0]} and {len(routes) - 1} more" if len(routes) > 1 else "".join(routes)
