"""Answers the tasks of a test in place of jobs, workers, servers and users."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final

from cloudless.client._authoring.scenario import Answer, Scenario
from cloudless.client._workers.handlers import BusinessError, TaskError
from cloudless.errors import InvalidArgument
from cloudless.workflow.engine.ai import inference
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Executor, Node
from cloudless.workflow.engine.model.run import Failure, Token
from cloudless.workflow.engine.payloads import evaluation
from cloudless.workflow.engine.schedules import timers
from cloudless.workflow.engine.values import json_values
from cloudless.workflow.expressions.context import ExpressionError

ACTOR: Final = "user/test"


@dataclass(slots=True)
class _TemplateContext:
    """Implements the `Context` of a stub's template."""

    now_ms: int
    facts: Mapping[str, Any]

    def variable(self, name: str) -> Any:
        raise KeyError(name)

    step = variable

    def variable_names(self) -> list[str]:
        return []

    step_names = variable_names

    def fact(self, name: str) -> Any:
        return self.facts[name]

    def charge(self, cost: int) -> None:
        """Does nothing, because a test shares its time with no other run."""


class Stubs:
    def __init__(self, scenario: Scenario, functions: Mapping[str, Callable[[object], object]]) -> None:
        self._answers = {name: stub if isinstance(stub, list) else [stub] for name, stub in scenario.stubs.items()}
        self._functions = functions
        self._names: Final = frozenset({*self._answers, *functions})
        self._calls: Counter[str] = Counter()

    def name_for(self, step: str, node: Node, token: Token) -> str | None:
        """Returns the name of a step's stub: its own, else that of its task type or called workflow; or None."""
        typed = node.work is not None and node.work.executor in (Executor.WORKER, Executor.CALL)
        return next((name for name in (step, token.task_type if typed else step) if name in self._names), None)

    def reply(
        self, name: str | None, step: str, node: Node, token: Token, given: Any, now_ms: int
    ) -> tuple[int, events.Event] | None:
        """Returns the delay and the result of an attempt, or None if there never is one. Raises InvalidArgument."""
        assert node.work is not None
        is_ai = node.work.executor is Executor.BUILTIN and token.task_type == "ai"
        if name is None and not is_ai and not node.hidden:
            raise InvalidArgument(f"step {step} has no stub; add stubs: {{{step}: {{output: ...}}}} to the test")
        if name is not None and name in self._functions:
            return 0, _called(self._functions[name], step, token, given)
        answer = Answer() if name is None else self._next(name, step)
        delay_ms = timers.duration_ms(answer.after)
        if answer.mock and not is_ai:
            raise InvalidArgument(f"the stub of {step} has mock, which is for ai steps")
        if answer.mock or (is_ai and name is None):
            mocked = inference.mocked(inference.task_of(given), attempt=token.attempt, mode=answer.mock)
            if mocked.output is not None:
                return delay_ms + mocked.delay_ms, events.Complete(token.id, token.attempt, mocked.output)
            return delay_ms, events.Fail(token.id, token.attempt, Failure(mocked.code, mocked.message))
        if answer.never:
            return None
        if answer.lost:
            return delay_ms, events.Lose(token.id, token.attempt, "the stub lost the attempt")
        if answer.error:
            failure = Failure(answer.error, answer.message, answer.business)
            return delay_ms, events.Fail(token.id, token.attempt, failure)
        facts = {"input": given, "index": token.index, "step": {"name": node.name, "attempt": token.attempt}}
        try:
            output = evaluation.evaluate(evaluation.value_of(answer.output), _TemplateContext(now_ms + delay_ms, facts))
        except ExpressionError as error:
            raise InvalidArgument(f"the stub of {step}: {error}") from None
        if node.element == "approval" and isinstance(output, dict):
            output = {"by": ACTOR, "comment": "", **output}
        return delay_ms, events.Complete(token.id, token.attempt, json_values.checked(output, f"the stub of {step}"))

    def _next(self, name: str, step: str) -> Answer:
        """Returns the stub's next answer, for each attempt, item or visit of a step. The last one repeats."""
        self._calls[step] += 1
        return self._answers[name][min(self._calls[step], len(self._answers[name])) - 1]


def _called(function: Callable[[object], object], step: str, token: Token, given: object) -> events.Event:
    """Calls a stub function, and returns its result or error as an event of the attempt."""
    try:
        return events.Complete(token.id, token.attempt, json_values.checked(function(given), f"the stub of {step}"))
    except TaskError as error:
        return events.Fail(token.id, token.attempt, Failure(error.code, error.message), error.retries, error.delay_ms)
    except BusinessError as error:
        payload = json_values.checked(error.payload, f"the stub of {step}")
        return events.Fail(token.id, token.attempt, Failure(error.code, error.message, True), payload=payload)
