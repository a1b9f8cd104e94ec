"""Converts problems to the API's messages."""

from dataclasses import asdict
from typing import Final

from cloudless.api.v1 import problem_pb2
from cloudless.problems.model import Problem

CAUSE_CHARACTERS_MAX: Final = 500


def to_message(problem: Problem) -> problem_pb2.Problem:
    return problem_pb2.Problem(
        id=problem.id,
        severity=problem.severity,
        kind=problem.kind,
        namespace=problem.namespace,
        name=problem.name,
        reason=problem.reason,
        cause=problem.cause[:CAUSE_CHARACTERS_MAX],
        next_step=problem.next_step[:CAUSE_CHARACTERS_MAX],
        app=problem.app,
        title=problem.title,
        actions=[problem_pb2.ProblemAction(**asdict(action)) for action in problem.actions],
    )
