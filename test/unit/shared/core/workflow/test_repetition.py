"""Fan-out and loops."""

import pytest

from cloudless.testing.workflow.workflows import cel, const, dag, drive, flow, step, task
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Catch, Each, Executor, Hook, Kind, Loop, OnError, Retry, Work
from cloudless.workflow.engine.model.run import Phase, Role


def fan(each, **fields):
    work = Work(Executor.WORKER, const("t"), cel("[index, item]"))
    return drive(dag(task("a", each=each, work=work, **fields), result=cel("steps.a.output")))


def items(run, node="a"):
    return [token for token in run.tokens(node) if token.role is Role.ITEM]


def test_outputs_keep_the_order_of_the_items_and_parallelism_is_kept():
    run = fan(Each(const(["x", "y", "z"]), parallelism=2))
    assert [run.input(each) for each in items(run)] == [[0, "x"], [1, "y"]]
    assert [each.index for each in items(run.complete(items(run)[1], "Y"))] == [0, 2]
    assert len({run.run.step_key(each) for each in items(run)}) == 2
    assert run.complete(items(run)[1], "Z").complete("a", "X").output == ["X", "Y", "Z"]


@pytest.mark.parametrize(("value", "phase"), [([], "Succeeded"), (0, "Succeeded"), (-1, "Failed"), ("x", "Failed")])
def test_a_fan_out_needs_a_list_or_a_count(value, phase):
    assert fan(Each(const(value))).phase == phase


def test_each_item_has_its_own_retries_and_a_failed_one_lets_the_others_finish():
    run = fan(Each(const(2)), retry=Retry(1))
    run.fail(items(run)[0]).fail(items(run)[1])
    assert [each.attempt for each in items(run)] == [2, 2]
    assert run.fail("a").complete("a").phase is Phase.FAILED


def test_a_tolerated_item_gives_null():
    assert fan(Each(const(2)), on_error=OnError.CONTINUE).fail("a").complete("a", 1).output == [None, 1]


@pytest.mark.parametrize("on_error", OnError)
def test_a_catch_comes_before_the_error_rule_as_for_a_single_step(on_error):
    assert fan(Each(const(2)), on_error=on_error, catches=(Catch(output=const("c")),)).fail("a").output == "c"


def test_an_operator_fails_a_fan_out_with_one_decision():
    run = fan(Each(const(2)), on_error=OnError.INCIDENT).fail("a")
    assert run.send(events.Resolve(run.token("a").id, "fail")).phase is Phase.FAILED


def test_a_completion_condition_cancels_the_remaining_items():
    assert fan(Each(const(3), until=cel("output == 'found'"))).complete("a", "found").output == ["found", None, None]


@pytest.mark.parametrize(
    ("loop", "rounds"),
    [
        (Loop(cel("index < 3")), 3),
        (Loop(const(False)), 1),
        (Loop(const(False), before=True), 0),
        (Loop(const(True), rounds_max=2), 2),
    ],
)
def test_a_loop_repeats_while_its_condition_holds(loop, rounds):
    run = drive(dag(task("a", loop=loop), result=cel("steps.a.output")))
    for number in range(rounds):
        run.complete("a", number + 1)
    assert (run.phase, run.run.value(1, "s:a")) == (Phase.SUCCEEDED, str(rounds) if rounds else None)


def test_each_visit_of_a_cycle_has_its_own_step_key():
    run, keys = drive(flow(task("a", "a"))), set()
    for _ in range(3):
        keys.add(run.run.step_key(run.complete("a").token("a")))
    assert len(keys) == 3


def test_large_items_all_start_without_waiting_for_one_to_end():
    assert len(items(fan(Each(const(["x" * 1000] * 200), variable="item")))) == 200


def test_items_leave_room_for_the_parallel_steps_inside_them():
    scope = step("s", Kind.SCOPE, dag=True, keeps_steps=True, each=Each(const(400)))
    run = drive(dag(scope, task("a", scope="s"), *(task(each, scope="s") for each in "bcdef")))
    for _ in range(2):
        assert run.incidents == {}
        assert limits.TOKENS_MAX // 2 < len(run.run.tokens) <= limits.TOKENS_MAX
        for each in "abcdef":
            run.complete(each)


def test_every_task_of_a_large_fan_out_is_announced():
    tell = task("tell", hidden=True, executor=Executor.BUILTIN)
    wide = task("a", executor=Executor.HUMAN, each=Each(const(850)), hooks=(Hook(("offered",), "tell"),))
    run = drive(dag(wide, tell, task("b"), task("c", needs=("b",)))).complete("b")
    assert (len(run.tokens("tell")), run.incidents, run.states["c"]) == (850, {}, "running")
