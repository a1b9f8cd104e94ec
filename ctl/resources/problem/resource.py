"""Defines how problems are listed and shown."""

from typing import Final

from cloudless.api import rpc
from cloudless.api.v1 import problem_pb2
from cloudless.ctl.app import App
from cloudless.ctl.output.formats import plain
from cloudless.ctl.resources import kinds
from cloudless.ctl.resources.describe import fields
from cloudless.ctl.resources.resource import Column, Query, Resource, by_prefix


def _list(app: App, query: Query) -> tuple[list[problem_pb2.Problem], int]:
    """Returns the problems and revision 0."""
    request = problem_pb2.ListProblemsRequest(namespace=query.namespace, all_namespaces=query.all_namespaces)
    answer = rpc.ListProblems(app.client, request)
    if answer.omitted:
        app.note(f"warning: {answer.omitted} more problems are not shown")
    return list(answer.problems), 0


def _get(app: App, name: str) -> object:
    return by_prefix(_list(app, Query(all_namespaces=True))[0], lambda problem: problem.id, name, "problem")


PROBLEM: Final = Resource(
    kinds.PROBLEM,
    (
        Column("SEVERITY", lambda problem, _: problem.severity),
        Column("RESOURCE", lambda problem, _: f"{problem.kind}/{problem.name}".removesuffix("/")),
        Column("REASON", lambda problem, _: problem.reason),
        Column("CAUSE", lambda problem, _: problem.cause),
        Column("NEXT STEP", lambda problem, _: problem.next_step, wide=True),
    ),
    _list,
    _get,
    lambda problem: problem.id,
    lambda _app, problem: fields(plain(problem)),
    namespace=lambda problem: problem.namespace,
    has_labels=False,
)
