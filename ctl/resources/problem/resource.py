"""Defines how problems are listed and shown."""

from typing import Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2, problem_pb2
from cloudless.ctl.app import App
from cloudless.ctl.output.formats import plain
from cloudless.ctl.resources import kinds
from cloudless.ctl.resources.describe import fields
from cloudless.ctl.resources.problem.facts import is_expected, read_facts
from cloudless.ctl.resources.resource import Column, Query, Resource, by_prefix
from cloudless.errors import FailedPrecondition
from cloudless.problems.find import find_problems
from cloudless.problems.messages import to_message


def _list(app: App, query: Query) -> tuple[list[problem_pb2.Problem], int]:
    """Returns the problems and revision 0, finding them locally during an unfinished upgrade."""
    request = problem_pb2.ListProblemsRequest(namespace=query.namespace, all_namespaces=query.all_namespaces)
    try:
        answer = rpc.ListProblems(app.client, request)
    except FailedPrecondition as error:
        if error.reason != "UpgradeNotFinished":
            raise
        return _found_here(app, None if query.all_namespaces else query.namespace), 0
    if answer.omitted:
        app.note(f"warning: {answer.omitted} more problems are not shown")
    return list(answer.problems), 0


def _found_here(app: App, namespace: str | None) -> list[problem_pb2.Problem]:
    """Finds the problems in the client, for coordinators that are too old to list them."""
    status = rpc.GetStatus(app.client, control_pb2.GetStatusRequest(omit_state_hash=True))
    facts, unread = read_facts(app, [status], namespace)
    for error in unread.values():
        if not is_expected(error):
            raise error
    return [
        to_message(problem)
        for problem in find_problems(facts)
        if namespace is None or problem.namespace in ("", namespace)
    ]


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
