"""Random workflows that use every way to order, repeat, retry and interrupt steps. They go through the real compiler.

A run's input is {"n": NUMBER}, and the output of a task is a number. Every run can end: loops are bounded, but for
a step that publishes the message which starts it again, and the engine's limits stop that.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import Any, Final

from cloudless.core.quick import replace
from cloudless.core.spec import Container, Metadata, WorkloadSpec
from cloudless.resources.workflow import model as m
from cloudless.resources.workflow.compiler import compile_workflow
from cloudless.resources.workflow.ordering import targets
from cloudless.workflow.engine.model.graph import Definition
from cloudless.workflow.engine.values.json_values import encode

TASK_TYPES: Final = ("t0", "t1")
MESSAGES: Final = ("m0", "m1")
TECHNICAL_ERROR: Final = "Boom"
BUSINESS_ERROR: Final = "Declined"
_KEY: Final = "${{ input.n % 3 }}"
_INPUT: Final = encode({"n": "${{ input.n }}"})
_DEPTH_MAX: Final = 2


def compiled(spec: m.WorkflowSpec) -> Definition:
    found = compile_workflow(Metadata("random", "default"), spec)
    assert found.definition is not None, f"the generated workflow is invalid: {found.violations}"
    return found.definition


def random_spec(rng: random.Random, *, callees: Sequence[str] = (), steps_max: int = 5) -> m.WorkflowSpec:
    generator = _Generator(rng, callees, steps_max)
    steps = generator.steps(0)
    return m.WorkflowSpec(
        vars_json=encode({"rounds": 0}),
        timeout_ms=rng.choice((0, 0, 0, 20_000)),
        on_error=rng.choice((None, None, m.WorkflowOnError.INCIDENT)),
        steps=steps,
        on_exit=(generator.step("tidy", 0),) if rng.random() < 0.25 else (),
        outcome=rng.choice((None, *m.WorkflowOutcome)) if any(step.needs for step in steps) else None,
    )


def revised(rng: random.Random, spec: m.WorkflowSpec) -> m.WorkflowSpec:
    """A next version, which many runs of `spec` fit: one step is replaced, and one may be added."""
    generator, steps = _Generator(rng, (), 3), list(spec.steps)
    position = rng.randrange(len(steps))
    old, new = steps[position], generator.step(steps[position].name, 0)
    if len(list(targets(old))) == len(old.next) and not (new.fail or new.end or old.set_json):
        steps[position] = replace(new, needs=old.needs, trigger=old.trigger, next=old.next)
    if any(step.needs for step in steps) and rng.random() < 0.5:
        steps.append(replace(generator.step(f"added{len(steps)}", 0), needs=(old.name,)))
    return replace(spec, steps=tuple(steps))


class _Generator:
    def __init__(self, rng: random.Random, callees: Sequence[str], steps_max: int) -> None:
        self._rng, self._callees, self._steps_max = rng, callees, steps_max

    def _chance(self, chance: float) -> bool:
        return self._rng.random() < chance

    def _some(self, names: Sequence[str], most: int) -> tuple[str, ...]:
        return tuple(self._rng.sample(names, self._rng.randint(0, min(most, len(names)))))

    def _duration(self) -> str:
        return self._rng.choice(("1ms", "300ms", "2s", "6s"))

    def _condition(self) -> str:
        return "vars.missing" if self._chance(0.1) else f"input.n % {self._rng.randint(2, 4)} != 0"

    def steps(self, depth: int) -> tuple[m.WorkflowStep, ...]:
        count = self._rng.randint(1 if depth else 2, max(self._steps_max - 2 * depth, 2))
        steps = [self.step(f"s{depth}{number}", depth) for number in range(count)]
        return tuple(self._by_needs(steps) if self._chance(0.5) else self._by_next(steps))

    def _by_needs(self, steps: list[m.WorkflowStep]) -> list[m.WorkflowStep]:
        for position, step in enumerate(steps):
            needs = self._some([each.name for each in steps[:position]], 3)
            trigger = self._rng.choice((None, None, *m.StepTrigger)) if needs else None
            steps[position] = replace(step, needs=needs, trigger=trigger)
        return steps

    def _by_next(self, steps: list[m.WorkflowStep]) -> list[m.WorkflowStep]:
        rng, names = self._rng, [step.name for step in steps]
        targets: dict[str, list[str]] = {name: [] for name in names}
        for position, name in enumerate(names[1:], 1):
            for source in dict.fromkeys(rng.choices(names[:position], k=rng.randint(1, 3))):
                targets[source].append(name)
        for position, step in enumerate(steps):
            to, later = targets[step.name], names[position + 1 :]
            if len(to) > 1 and self._chance(0.25):
                cases = (*(m.SwitchCase(self._condition(), name) for name in to[:-1]), m.SwitchCase(next=to[-1]))
                step = m.WorkflowStep(step.name, switch=cases)
            elif to and (step.fail or step.end):
                step = m.WorkflowStep(step.name, worker=m.WorkerStep(TASK_TYPES[0]), next=tuple(to))
            else:
                step = replace(step, next=tuple(to))
            if later and step.catch and self._chance(0.7):
                step = replace(step, catch=(m.StepCatch(step.catch[0].codes, rng.choice(later)),))
            if later and step.interrupts and self._chance(0.7):
                interrupt = replace(step.interrupts[0], next=rng.choice(later), keep_running=self._chance(0.4))
                step = replace(step, interrupts=(interrupt,))
            steps[position] = step
        if self._chance(0.25) and not (steps[-1].fail or steps[-1].end):
            cases = m.SwitchCase("vars.rounds < 3", rng.choice(names)), m.SwitchCase(next="last")
            steps[-1] = replace(steps[-1], next=("count",))
            steps += [
                m.WorkflowStep("count", set_json=encode({"rounds": "${{ vars.rounds + 1 }}"}), next=("again",)),
                m.WorkflowStep("again", switch=cases),
                m.WorkflowStep("last", set_json=encode({"done": True})),
            ]
        return steps

    def _action(self, depth: int) -> dict[str, Any]:
        rng = self._rng
        actions: list[tuple[float, dict[str, Any]]] = [
            (8, {"worker": m.WorkerStep(rng.choice(TASK_TYPES))}),
            (1, {"form": m.FormStep()}),
            (1.5, {"job": WorkloadSpec(containers=(Container("main", "example.com/step:1"),))}),
            (2.5, {"wait": m.WaitStep(after=self._duration())}),
            (1, {"wait": m.WaitStep(message=rng.choice(MESSAGES), key=_KEY)}),
            (1, {"publish": m.PublishStep(rng.choice(MESSAGES), _KEY, ttl_ms=rng.choice((0, 5000)))}),
            (0.5, {"set_json": encode({"x": "${{ input.n }}"})}),
            (0.3, {"fail": m.FailStep(BUSINESS_ERROR)}),
            (0.2, {"end": m.EndStep()}),
            (2 * (depth < _DEPTH_MAX), {"steps": ()}),
        ]
        if self._callees:
            actions.append((1.5, {"call": m.CallStep(rng.choice(self._callees)), "input_json": _INPUT}))
        action = rng.choices([each for _, each in actions], [weight for weight, _ in actions])[0]
        return {"steps": self.steps(depth + 1)} if "steps" in action else action

    def step(self, name: str, depth: int) -> m.WorkflowStep:
        rng, fields = self._rng, self._action(depth)
        step = m.WorkflowStep(name, **fields)
        waits, repeats = not (step.publish or step.set_json or step.fail or step.end), not (step.fail or step.end)
        codes = self._some((TECHNICAL_ERROR, BUSINESS_ERROR, "Timeout", "Interrupted"), 2)
        timer, message = m.StepInterrupt(after=self._duration()), m.StepInterrupt(message=MESSAGES[0], key=_KEY)
        options: list[tuple[float, str, Any]] = [
            (0.12, "when", self._condition()),
            (0.15, "catch", (m.StepCatch(codes, output_json="0"),)),
            (0.25, "on_error", rng.choice(list(m.WorkflowOnError))),
            (0.5 * waits, "retry", m.StepRetry(rng.randint(1, 3), rng.choice((0, 200, 1500)), rng.choice("123"), 4000)),
            (0.25 * waits, "timeout_ms", rng.choice((1000, 4000, 15_000))),
            (0.15 * waits, "interrupts", (rng.choice((timer, timer, message)),)),
            (0.1 * bool(step.worker), "checks", (m.StepCheck("c", "output % 4 != 0", self._chance(0.3)),)),
            (0.2 * bool(step.worker), "output_schema_json", encode({"type": "integer", "not": {"multipleOf": 5}})),
            (0.1 * bool(step.worker or step.job), "on_lost", m.StepOnLost.INCIDENT),
            (0.1 * bool(step.worker or step.job), "start_timeout_ms", rng.choice((300, 5000))),
            (0.15, "skip_on", (BUSINESS_ERROR,)),
            rng.choice(
                (
                    (
                        0.4 * repeats,
                        "for_each",
                        m.StepForEach(str(rng.randint(0, 3)), rng.randint(0, 2), self._chance(0.3)),
                    ),
                    (0.15 * repeats, "loop", m.StepLoop(condition="index < 2")),
                )
            ),
        ]
        return replace(step, **{field: value for chance, field, value in options if self._chance(chance)})
