"""When steps start: trigger rules, splits, joins, races and boundary events."""

import itertools

import pytest

from cloudless.errors import FailedPrecondition, NotFound
from cloudless.testing.workflow.workflows import cel, const, dag, drive, flow, step, task
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import (
    Assignment,
    Catch,
    Edge,
    Hook,
    Join,
    Kind,
    OnError,
    Split,
    Timer,
    Trigger,
    Wait,
)
from cloudless.workflow.engine.model.history import Type
from cloudless.workflow.engine.model.run import Phase

ROUTE, WAIT = Kind.ROUTE, Kind.WAIT
BROKEN = Wait(Timer.AFTER, cel("vars.missing"))


def after(duration):
    return Wait(Timer.AFTER, const(duration))


def message(name):
    return Wait(message=const(name), key=const("k"))


def airflow(rule, states):
    """The state of a task in Airflow 3, once the tasks before it have ended."""
    succeeded, skipped = "succeeded" in states, "skipped" in states
    failed = "failed" in states or "upstreamFailed" in states
    upstream_failed, skips = {
        "allSucceeded": (failed, skipped),
        "allDone": (False, False),
        "allFailed": (False, succeeded or skipped),
        "oneSucceeded": (failed and not succeeded, not succeeded),
        "oneFailed": (False, not failed),
        "oneDone": (False, not succeeded and "failed" not in states),
        "noneFailed": (failed, False),
        "noneFailedOneSucceeded": (failed, not succeeded),
        "noneSkipped": (False, skipped),
        "allSkipped": (False, succeeded or failed),
        "allDoneOneSucceeded": (not succeeded and not skipped, skipped),
        "always": (False, False),
    }[rule]
    return "upstreamFailed" if upstream_failed else "skipped" if skips else "running"


@pytest.mark.parametrize("rule", Trigger)
def test_trigger_rules_agree_with_airflow(rule):
    for states in itertools.product(("succeeded", "failed", "skipped", "upstreamFailed"), repeat=2):
        nodes = []
        for name, state in zip("ab", states, strict=True):
            nodes += [task(f"{name}0"), task(name, needs=(f"{name}0",), when=const(state != "skipped"))]
        run = drive(dag(*nodes, task("c", needs=("a", "b"), trigger=rule)))
        for name, state in zip("ab", states, strict=True):
            if name == "b":  # only these rules do not wait for all
                early = rule.startswith(("one", "always")) and airflow(rule, states[:1]) == "running"
                assert run.states.get("c") == ("running" if early else None)
            (run.fail if state == "upstreamFailed" else run.complete)(f"{name}0")
            if name in run.active:
                (run.fail if state == "failed" else run.complete)(name)
        assert (run.states["a"], run.states["b"], run.states["c"]) == (*states, airflow(rule, states))
        assert len(run.records(Type.STEP_STARTED, "c")) <= 1


def test_a_failed_step_fails_the_run_after_the_other_steps_have_finished():
    run = drive(dag(task("a"), task("b"), task("c", needs=("a",)))).fail("a", "Boom")
    assert (run.phase, run.active) == (Phase.RUNNING, ["b"])
    failure = run.complete("b").run.header.failure
    assert (run.phase, failure.code, failure.node) == (Phase.FAILED, "Boom", "a")


def test_a_failure_in_a_flow_cancels_the_other_branches():
    run = drive(flow(step("fork", ROUTE, "a", "b"), task("a"), task("b"))).fail("a")
    assert (run.phase, run.states["b"]) == (Phase.FAILED, "cancelled")


@pytest.mark.parametrize(
    ("split", "number", "taken"),
    [(Split.ALL, 2, ["a", "b"]), (Split.FIRST, 2, ["a"]), (Split.ALL, 1, ["b"]), (Split.ALL, 0, ["c"])],
)
def test_a_split_takes_the_edges_whose_conditions_hold(split, number, taken):
    edges = Edge("c", default=True), Edge("a", cel("input > 1")), Edge("b", cel("input > 0"))
    assert drive(flow(step("s", ROUTE, *edges, split=split), *map(task, "abc")), number).active == taken


def test_a_split_without_an_edge_to_take_is_repeated_with_new_variables():
    gate = step("s", ROUTE, Edge("a", cel("vars.go")), needs_edge=True, on_error=OnError.INCIDENT)
    run = drive(flow(gate, task("a"), merge=True), {"go": False})
    assert run.incidents == {"s": "NoEdgeTaken"}
    assert run.send(events.SetVariables('{"go":true}')).send(events.Resolve(run.token("s").id)).active == ["a"]


@pytest.mark.parametrize("order", list(itertools.permutations("abc")))
@pytest.mark.parametrize("join", [Join.ALL, Join.ACTIVE])
def test_a_join_passes_once_after_all_branches(order, join):
    run = drive(flow(step("f", ROUTE, *"abc"), *(task(each, "j") for each in "abc"), task("j", join=join)))
    for each in order:
        assert "j" not in run.active
        run.complete(each)
    assert run.active == ["j"]


def test_two_tokens_on_one_edge_do_not_pass_a_join():
    run = drive(flow(step("f", ROUTE, *"aabb"), task("a", "j"), task("b", "j"), task("j", join=Join.ALL)))
    assert run.complete("a").complete("a").active == ["b", "b"]
    assert run.complete("b").complete("b").active == ["j", "j"]


@pytest.mark.parametrize("through", [True, False])
def test_an_inclusive_join_waits_only_while_a_token_can_reach_it(through):
    choice = step("x", ROUTE, Edge("j", const(through)), Edge("away", default=True))
    nodes = task("a", "j"), task("b", "x"), choice, task("away"), task("never", "j"), task("j", join=Join.ACTIVE)
    run = drive(flow(step("f", ROUTE, "a", "b"), *nodes)).complete("a")
    assert run.active == ["b"]
    assert run.complete("b").active == (["j"] if through else ["away", "j"])


def test_a_join_that_can_never_pass_is_an_incident_until_a_token_is_moved_there():
    run = drive(flow(task("a", "j"), task("b", "j"), task("j", join=Join.ALL))).complete("a")
    assert run.send(events.Resolve(run.token("j").id)).incidents == {"j": "JoinNeverCompletes"}
    run.send(events.Move(start=("b",))).complete("b")
    assert (run.incidents, run.active) == ({}, ["j"])


def race(timer, **fields):
    branches = step("m", WAIT, "a", wait=message("m")), step("t", WAIT, "b", wait=timer, **fields)
    return flow(step("r", ROUTE, "m", "t", split=Split.RACE), *branches, task("a"), task("b"))


def test_the_first_event_wins_a_race():
    assert drive(race(after("1s"))).sleep(999).deliver("m").sleep(5000).active == ["a"]
    run = drive(race(after("1s")))
    late = run.token("m")
    assert run.sleep(1000).active == ["b"]
    with pytest.raises(NotFound):
        run.deliver(late)


def test_a_race_ends_when_an_operator_skips_its_last_branch():
    nodes = step("r", ROUTE, "t", split=Split.RACE), step("t", WAIT, wait=BROKEN, on_error=OnError.INCIDENT)
    run = drive(flow(*nodes))
    assert run.send(events.Resolve(run.token("t").id, "skip")).phase is Phase.SUCCEEDED


def guarded(wait, *, host=None, **fields):
    return flow(task("a", **(host or {})), step("w", WAIT, "b", host="a", wait=wait, **fields), task("b"))


def test_a_boundary_event_interrupts_its_step_unless_the_result_came_first():
    run = drive(guarded(after("1s"))).sleep(1000)
    assert (run.states["a"], run.active) == ("cancelled", ["b"])
    assert drive(guarded(after("1s"))).sleep(999).complete("a").sleep(9).succeeded == ["a"]


def test_a_boundary_event_that_does_not_interrupt_fires_each_time():
    run = drive(guarded(message("m"), interrupting=False)).deliver("w").deliver("w")
    assert run.active == ["a", "b", "b"]
    assert not run.complete("a").tokens("w")


def test_a_boundary_event_can_raise_an_error_with_its_payload():
    host = {"catches": (Catch(("Stop",), to="c"),)}
    nodes = task("a", **host), step("w", WAIT, host="a", wait=message("m"), error="Stop"), step("c", ROUTE, merge=True)
    assert drive(flow(*nodes)).deliver("w", {"why": 1}).variables == {"why": 1}


@pytest.mark.parametrize(
    ("host", "phase", "incidents"),
    [
        ({}, Phase.FAILED, {}),
        ({"on_error": OnError.INCIDENT}, Phase.RUNNING, {"w": "ExpressionFailed"}),
        ({"on_error": OnError.CONTINUE}, Phase.SUCCEEDED, {}),
        ({"catches": (Catch(),)}, Phase.SUCCEEDED, {}),
    ],
)
def test_a_boundary_event_that_cannot_be_armed_follows_the_error_rules_of_its_step(host, phase, incidents):
    run = drive(guarded(BROKEN, host=host))
    assert (run.phase, run.incidents) == (phase, incidents)


def test_a_message_is_refused_by_a_step_that_waits_for_something_else():
    with pytest.raises(FailedPrecondition, match="not waiting for a message"):
        drive(dag(step("w", WAIT, wait=after("1s")))).deliver("w")


def test_a_terminating_end_cancels_its_own_scope_only():
    inner = task("a", "end", scope="s"), task("b", scope="s"), step("end", Kind.END, scope="s", terminate=True)
    scope = step("s", Kind.SCOPE, "next", starts=("a", "b"))
    run = drive(flow(step("f", ROUTE, "s", "other"), scope, *inner, task("next"), task("other"))).complete("a")
    assert (run.states["b"], run.active) == ("cancelled", ["next", "other"])


def test_a_caught_error_waits_at_an_inclusive_join_as_a_result_would():
    nodes = task("a", "j", catches=(Catch(to="j"),)), task("b", "j"), task("j", join=Join.ACTIVE)
    run = drive(flow(step("f", ROUTE, "a", "b"), *nodes)).fail("a")
    assert (run.active, run.complete("b").active) == (["b"], ["j"])


def test_a_boundary_event_that_raised_an_incident_guards_the_next_attempt_too():
    run = drive(
        dag(
            task("a", on_error=OnError.INCIDENT), step("w", WAIT, host="a", hidden=True, wait=after("1s"), error="Late")
        )
    )
    for _ in range(2):
        assert run.sleep(1000).incidents == {"a": "Late"}
        run.send(events.Resolve(run.token("a").id))


def test_a_hidden_entry_runs_without_the_variables_and_hooks_of_the_workflow():
    root = {"inputs": (Assignment(cel("input.missing"), ("x",)),), "hooks": (Hook(("started", "succeeded"), "tell"),)}
    run = drive(dag(task("a"), task("infer", hidden=True), task("tell", hidden=True), **root), at=("infer",))
    assert (run.active, run.complete("infer", "answer").output, run.run.done) == (["infer"], "answer", True)
