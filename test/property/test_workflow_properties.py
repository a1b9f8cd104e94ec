"""Random workflows under random events: the engine refuses or obeys its rules, and every run can end."""

import random
from contextlib import suppress

import pytest

from cloudless.errors import CloudlessError
from cloudless.testing.checkers.run_history import check_history
from cloudless.testing.soak import repetitions
from cloudless.testing.workflow import bpmn
from cloudless.testing.workflow.random_workflows import BUSINESS_ERROR, TECHNICAL_ERROR, compiled, random_spec, revised
from cloudless.testing.workflow.workflows import Runs
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model import run as runs
from cloudless.workflow.engine.model.run import Failure, Role, Status


def any_event(rng, run):
    tokens, nodes = list(run.run.tokens.values()), list(run.graph.nodes)
    tasks = [each for each in tokens if each.attempt and run.graph.nodes[each.node].work]
    token = rng.choice(tasks if tasks and rng.random() < 0.6 else tokens) if tokens else runs.Token(2, "")
    attempt = rng.choice((token.attempt,) * 6 + (0, token.attempt - 1, token.attempt + 1))
    choices = [
        (12, events.Complete(token.id, attempt, str(rng.randrange(100)))),
        (6, events.Fail(token.id, attempt, Failure(TECHNICAL_ERROR))),
        (2, events.Fail(token.id, attempt, Failure(BUSINESS_ERROR, business=True))),
        (1, events.Fail(token.id, attempt, Failure("Broken"), incident=True)),
        (2, events.Lose(token.id, attempt, "gone")),
        (3, events.Lease(token.id, "worker", rng.choice((1, 1000)))),
        (1, events.Begin(token.id, attempt)),
        (1, events.Renew(token.id, attempt, 1000)),
        (1, events.Assign(token.id, "user/a")),
        (4, events.Deliver(token.id)),
        (5, events.Resolve(token.id, rng.choice(("retry", "skip", "fail")))),
        (1, events.SetVariables('{"missing":true}', token.id, rng.random() < 0.5)),
        (0.5, events.Move((token.id,)[: rng.randint(0, 1)], tuple(rng.sample(nodes, rng.randint(0, 2))))),
        (0.5 if tokens else 20, events.Rerun(tuple(rng.sample(nodes, rng.randint(0, 1))), rng.random() < 0.7)),
        (0.2, events.Cancel()),
    ]
    return rng.choices([event for _, event in choices], [weight for weight, _ in choices])[0]


def helpful_event(run):
    """What brings a run closer to its end; None: only time does."""
    for token in run.run.tokens.values():
        node = run.graph.nodes[token.node]
        if token.status is Status.INCIDENT:
            return events.Resolve(token.id, "fail")
        if node.work and node.work.executor != "call" and token.status in ("queued", "running", "waiting"):
            return events.Complete(token.id, token.attempt, "1")
        if (
            token.status is Status.WAITING
            and not token.due_ms
            and not (token.role is Role.WATCH and (node.host or node.opens_scope))
        ):
            return events.Deliver(token.id)
    return None


@pytest.mark.slow
@pytest.mark.parametrize("first", range(4), ids=["bpmn", "steps-1", "steps-2", "steps-3"])
def test_random_events_break_no_rule_and_no_run_gets_stuck(first, monkeypatch):
    for seed in range(first, repetitions(1000), 4):
        rng, world = random.Random(seed), Runs(settles=False)
        # With short turns, events arrive while a run is paused between any two stages.
        monkeypatch.setattr("cloudless.workflow.engine.limits.COST_PER_ADVANCE", rng.choice((1, 30, 20_000)))
        world.publish("child", compiled(random_spec(rng, steps_max=3)))
        spec = random_spec(rng, callees=["child"]) if first else None
        if spec:
            world.publish("main", compiled(spec))
        else:
            world.publish("main", bpmn.compiled(bpmn.generate(seed, races=True).xml))
        try:
            play(rng, world, world.start("main", {"n": seed} | {name: rng.randrange(10) for name in "abc"}), spec)
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise


def migrate(rng, main, spec):
    if spec is None:
        target = bpmn.compiled(bpmn.generate(rng.randrange(1000), races=True).xml)
    else:
        target = compiled(revised(rng, spec) if rng.random() < 0.7 else random_spec(rng))
    main.migrate(target, events.Rerun() if main.phase.finished or rng.random() < 0.2 else None)


def play(rng, world, main, spec):
    for _ in range(60):
        run = rng.choice([main, *(each for each in world.by_id.values() if not each.run.done)])
        before = dict(run.parts)
        with suppress(CloudlessError):
            if run is main and rng.random() < 0.03:
                migrate(rng, main, spec)
            run.send(any_event(rng, run))
        assert runs.decode(run.parts, (before, runs.decode(before))) == run.run
        for _ in range(rng.choice((0, 1, 8))):
            world.turn(world.now_ms + rng.choice((0, 0, 0, 3000)))
    while live := [each for each in world.by_id.values() if not each.run.done]:
        if not world.turn():
            run, event = next(((each, event) for each in live if (event := helpful_event(each))), (None, None))
            assert run.send(event) if run else world.turn(2**60), "a run is stuck"
        assert world.now_ms < main.run.header.created_ms + 600_000, "a run does not end"
    for run in world.by_id.values():
        check_history(
            run.graph.definition, run.history, technical=[TECHNICAL_ERROR], done=True, versions=world.definitions
        )
