"""Generated processes complete the same elements, and end with the same variables, as in SpiffWorkflow."""

from __future__ import annotations

import random
from collections import Counter

import pytest
from SpiffWorkflow.bpmn import BpmnWorkflow
from SpiffWorkflow.bpmn.parser import BpmnParser
from SpiffWorkflow.util.task import TaskState

from cloudless.testing.soak import repetitions
from cloudless.testing.workflow import bpmn
from cloudless.testing.workflow.workflows import drive
from cloudless.workflow.engine.model.graph import Kind
from cloudless.workflow.engine.model.history import Type
from cloudless.workflow.engine.model.run import Phase


def result_of(task: str) -> dict[str, int]:
    return {f"of_{task}": len(task)}


def ours(seed: int) -> tuple[Counter[str], dict[str, int]]:
    generated, rng = bpmn.generate(seed), random.Random(seed)
    run = drive(bpmn.compiled(generated.xml), generated.input)
    while run.phase is Phase.RUNNING:
        node = rng.choice(run.active)
        if run.graph.nodes[node].kind is Kind.WAIT:
            run.sleep(1)
        else:
            run.complete(node, result_of(node))
    assert run.phase is Phase.SUCCEEDED
    done = run.records(Type.STEP_SUCCEEDED)
    bodies = {(each.node, each.parent) for each in done}  # of repeated activities: only their instances count
    done = [each for each in done if (each.node, each.token) not in bodies]
    # SpiffWorkflow counts an error end event and its subprocess as completed. In the activity lifecycle of the
    # specification, an activity that an error interrupts has failed.
    raised = run.records(Type.STEP_FAILED)
    return Counter(each.node for each in (*done, *raised)), run.variables


def theirs(seed: int) -> tuple[Counter[str], dict[str, int]]:
    generated, parser = bpmn.generate(seed, python=True), BpmnParser()
    parser.add_bpmn_str(generated.xml)
    workflow = BpmnWorkflow(parser.get_spec(bpmn.PROCESS), parser.get_subprocess_specs(bpmn.PROCESS))
    workflow.get_next_task(state=TaskState.READY).data.update(generated.input)
    while not workflow.is_completed():
        workflow.refresh_timers()
        task = workflow.get_next_task(state=TaskState.READY)
        assert task is not None, "it is stuck"
        name = task.task_spec.bpmn_id or ""
        if name.startswith(("serviceTask", "userTask")) and not hasattr(task.task_spec, "task_spec"):
            task.data.update(result_of(name))
            task.complete()
        else:
            task.run()
    done = [each.task_spec for each in workflow.get_tasks(state=TaskState.COMPLETED)]
    return Counter(each.bpmn_id for each in done if each.bpmn_id and not hasattr(each, "task_spec")), workflow.data


# Among later seeds, SpiffWorkflow raises an exception in some multi-instance tasks and inclusive joins. With seed 344
# it completes an inclusive join in a loop more often than tokens reach it.
@pytest.mark.parametrize("seed", range(repetitions(150)))
def test_agrees_with_spiffworkflow(seed: int) -> None:
    assert ours(seed) == theirs(seed)
