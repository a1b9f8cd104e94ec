"""The items of a fan-out are independent, and their outputs may be large."""

import json

import pytest

from cloudless.errors import InvalidArgument
from cloudless.testing.workflow.manifests import JOB, WORKER, parsed, workflow
from cloudless.testing.workflow.workflows import drive
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.history import Type
from cloudless.workflow.engine.model.run import Role, task_input
from cloudless.workflow.engine.payloads import large_inputs
from cloudless.workflow.engine.values.large import Reference

THREE = f"a, {WORKER}, forEach: {{items: 3}}"
WHOLE = '"${{ steps.a.output }}"'
LARGE = [letter * 100_000 for letter in "xyz"]


def items(run, node="a"):
    return {token.index: token for token in run.tokens(node) if token.role is Role.ITEM}


def whole_input(run, node):
    def records(reference):
        return [(r.index, r.detail) for r in run.records(Type.STEP_SUCCEEDED) if r.parent in reference.tokens]

    return json.loads(large_inputs.expanded(task_input(run.run, run.token(node)), run.run.header.origin.uid, records))


def after_large(step):
    run = drive(workflow(THREE, f"b, needs: [a], {step}"))
    for output in LARGE:
        run.complete("a", output)
    return run


@pytest.mark.parametrize(("fail_fast", "running"), [("false", [1, 2]), ("true", [1])])
def test_a_failed_item_stops_no_running_one(fail_fast, running):
    run = drive(workflow(f"a, {WORKER}, forEach: {{items: 3, parallelism: 2, failFast: {fail_fast}}}")).fail("a")
    assert list(items(run)) == running
    for _ in running:
        run.complete("a")
    assert run.phase == "Failed"


def test_a_caught_error_does_not_hide_an_earlier_one():
    run = drive(workflow(THREE + ", catch: [{codes: [Known]}]")).fail("a", "Boom").fail("a", "Known").complete("a")
    assert run.run.header.failure.code == "Boom"


@pytest.mark.parametrize("outputs", [[0, None, 2], LARGE], ids=["small", "large"])
def test_reruns_repeat_only_the_items_that_are_not_done(outputs):
    run = drive(workflow(THREE, f"b, needs: [a], {WORKER}, input: {WHOLE}"))
    run.fail("a").complete("a", outputs[1]).send(events.Cancel())
    assert list(items(run.send(events.Rerun()))) == [0, 2]
    run.fail("a").complete("a", outputs[2])
    assert list(items(run.send(events.Rerun()))) == [0]
    assert whole_input(run.complete("a", outputs[0]), "b") == outputs


@pytest.mark.parametrize(("named", "variables"), [(("a",), "{}"), ((), '{"list":[2,1]}')])
def test_a_rerun_from_the_step_or_over_another_list_repeats_all_items(named, variables):
    run = drive(workflow(f"a, {WORKER}" + ', forEach: {items: "${{ vars.list }}"}', vars="{list: [1, 2]}"))
    run.send(events.SetVariables(variables)).complete("a").fail("a")
    assert list(items(run.send(events.Rerun(named)))) == [0, 1]


def test_a_fan_out_is_skipped_only_with_all_its_items():
    def two_skipped():
        return drive(workflow(THREE + ", skipOn: [Empty]")).fail("a", "Empty").fail("a", "Empty")

    assert two_skipped().complete("a", 1).output == [None, None, 1]
    assert two_skipped().fail("a", "Empty").states["a"] == "skipped"


def test_the_queue_of_a_fan_out_is_refilled_as_workers_take_items():
    run = drive(workflow(f"a, {WORKER}, forEach: {{items: 500}}"))
    assert len(items(run)) == limits.QUEUED_ITEMS_MAX
    assert len(items(run.send(events.Lease(run.token("a").id, "w", 1000)))) == limits.QUEUED_ITEMS_MAX + 1


def test_a_large_list_has_a_size_and_can_be_repeated_over():
    run = after_large(f"{WORKER}, forEach: {{items: {WHOLE}}}, " + 'input: "${{ [item, size(steps.a.output)] }}"')
    assert [whole_input(run, each) for each in items(run, "b").values()] == [[each, 3] for each in LARGE]
    assert run.run.header.value_bytes < 2000


@pytest.mark.parametrize(
    "use", ["X[0]", "X == []", "X.map(e, e)", "toJson(X)", "X + X", "type(X)", "1 in X", "X.join()"]
)
def test_no_expression_takes_the_reference_for_the_value(use):
    run = after_large('set: {x: "${{ ' + use.replace("X", "steps.a.output") + ' }}"}')
    assert "too large for expressions" in run.run.header.failure.message


@pytest.mark.parametrize(
    "step",
    [
        f"http: {{url: 'http://reports/', body: {WHOLE}}}",
        f"publish: {{message: m, payload: {WHOLE}}}",
        f"job: {{containers: [{{name: main, image: etl, args: [{WHOLE}]}}]}}",
    ],
)
def test_no_step_gets_the_reference_for_the_value(step):
    assert after_large(step).incidents == {"b": "ValueTooLarge"}


def test_a_reference_to_itself_ends():
    text = Reference("run", 1, (2,)).text()
    with pytest.raises(InvalidArgument, match="large lists"):
        large_inputs.expanded(text, "run", lambda _: [(0, f'{{"output":{text}}}')])


@pytest.mark.parametrize(
    ("first", "second", "spec", "said"),
    [
        (JOB, f"{JOB}, needs: [a]", {}, "set spec.bucket"),
        (JOB, JOB, {"bucket": "data"}, "add a to the needs of b"),
        (WORKER, f"{JOB}, needs: [a]", {"bucket": "data"}, "runs no job"),
        (JOB, f"{WORKER}, needs: [a]", {"bucket": "data"}, "type worker has no files"),
    ],
)
def test_files_that_cannot_arrive_are_refused(first, second, spec, said):
    assert said in str(parsed(f"a, {first}", f"b, {second}, files: [a]", **spec).problems)


def test_lists_that_are_too_large_only_together_are_merged():
    both = '"${{ [steps.a.output, steps.b.output] }}"'
    merge = f"c, {WORKER}, needs: [a, b], when: 'size(steps.a.output[0]) > 0', input: {both}"
    run = drive(workflow(THREE, THREE.replace("a", "b", 1), merge))
    for step in "aaabbb":
        run.complete(step, step * 60_000)
    assert whole_input(run, "c") == [[step * 60_000] * 3 for step in "ab"]


@pytest.mark.parametrize(("spec", "said"), [({}, 'item 1 ("y")'), ({"mask": "[iban]"}, "item 1")])
def test_the_error_of_a_fan_out_names_the_first_item_that_failed(spec, said):
    run = drive(workflow(f"a, {WORKER}, forEach: {{items: [x, 'y', z]}}", **spec)).complete("a").fail("a").fail("a")
    assert run.run.header.failure.message.partition(":")[0] == said
