"""Serves the routes that clear a run or task instances. They name the steps of a rerun; the engine decides whether it
is possible."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from cloudless.api.v1 import run_pb2
from cloudless.coordinator.rpc.gateway.foreign import Exchange, Reply
from cloudless.coordinator.workflows.compat.airflow import dag_runs, dags, parameters, tasks, views
from cloudless.coordinator.workflows.compat.airflow.parameters import ALL, Condition
from cloudless.coordinator.workflows.compat.airflow.refusals import Refusal, unsupported
from cloudless.resources.workflow.airflow import identity
from cloudless.workflow.engine.model import dag_files
from cloudless.workflow.engine.model.graph import ROOT, Graph

if TYPE_CHECKING:
    from cloudless.api.v1 import airflow_pb2

_FAILED: Final = ("failed", "upstream_failed")
_UNSUPPORTED: Final = {"note": None}
_LATEST: Final = "run_on_latest_version"


@dataclass(frozen=True, slots=True)
class Selection:
    """Selects the tasks to clear. `task_ids` None and empty `states` mean all."""

    task_ids: Sequence[str] | None = None
    states: Collection[str] = ()
    upstream: bool = False
    downstream: bool = False
    one_run: bool = False  # Airflow then also clears what is downstream of the upstream tasks


@dataclass(frozen=True, slots=True)
class Cleared:
    found: Any
    instances: list[Any]
    steps: list[str]


def _reached(start: Iterable[str], successors: Mapping[str, Sequence[str]]) -> set[str]:
    """Returns `start` and every node that can be reached from it."""
    found, todo = set(start), list(start)
    while todo:
        new = set(successors.get(todo.pop(), ())) - found
        found |= new
        todo += new
    return found


def _named(graph: Graph, selection: Selection) -> set[str]:
    """Returns the top-level steps that the selection names, with their setups and teardowns, whatever their state."""
    top = graph.members.get(ROOT, [])
    if selection.task_ids is None:
        return {node.id for node in top}
    if nested := [
        task_id for task_id in selection.task_ids if task_id in graph.nodes and graph.nodes[task_id].scope != ROOT
    ]:
        raise unsupported("body", "task_ids", f"{nested[0]} is inside another step; clear that one")
    after = {node.id: views.downstream(graph, node) for node in top}
    before = {node.id: node.needs for node in top}
    named = {node.id for node in top if identity.task_id(node) in selection.task_ids}
    found = set(named)
    if selection.upstream:
        found = _reached(named, before)
        found |= dag_files.teardowns_of(graph, found)
    if selection.downstream:
        found |= _reached(found if selection.one_run and dag_files.stated(graph.root, "dag") else named, after)
    return found | dag_files.surrounding(graph, found) | dag_files.teardowns_of(graph, found)


async def _plan(
    exchange: Exchange, found: airflow_pb2.DagRun, selection: Selection, graphs: dict[int, Graph]
) -> Cleared:
    """Returns the instances of a run that the selection clears, and the steps to rerun for that."""
    if found.run.version not in graphs:
        graphs[found.run.version], _ = await dags.graph_of(exchange, found.run.version)
    graph, instances = graphs[found.run.version], await tasks.instances_of(exchange, found)
    named = _named(graph, selection)
    chosen = (
        instance
        for instance in instances
        if instance.step in named and instance.state in (selection.states or (instance.state,))
    )
    steps = list(dict.fromkeys(instance.step for instance in chosen))
    # A step runs again as a whole, with its items and the steps inside it.
    whole = {
        node.id for node in graph.nodes.values() if {node.id, *(scope.id for scope in graph.scopes_of(node))} & {*steps}
    }
    cleared = [instance for instance in instances if instance.step in whole]
    if graph.root.dag or not steps:
        added = [node for node in graph.members[ROOT] if steps and not identity.is_task(graph, node)]
        steps += [
            step.id
            for step in added
            if identity.owner(step) in steps or (step.needs and identity.owner(step) == step.id)
        ]
        return Cleared(found, cleared, steps)
    if selection.task_ids is None and not selection.states:
        return Cleared(found, cleared, list(graph.root.starts))
    if selection.task_ids is None and selection.states == _FAILED:
        return Cleared(found, cleared, [])  # the engine knows where the run failed
    if selection.task_ids is None or selection.upstream or not selection.downstream or selection.states:
        why = "a workflow with `next` runs again from a step: set task_ids and include_downstream, and no other filter"
        raise unsupported("body", "task_ids", why)
    return Cleared(found, cleared, [step for step in steps if step in selection.task_ids])


async def _version_to_run(exchange: Exchange, given: Mapping[str, object]) -> Graph | None:
    """Returns the current version's graph if the rerun is to use it, or None for the run's own. In Airflow, a cleared
    task runs the DAG folder's current code."""
    graph, _ = await dags.graph_of(exchange)
    return graph if given.get(_LATEST, identity.stated(graph.root, "file")) else None


async def _rerun(exchange: Exchange, plan: Cleared, selection: Selection, latest: Graph | None) -> None:
    """Reruns the planned steps of the run, on the latest version if its graph is given."""
    if plan.instances:
        steps = [step for step in plan.steps if not latest or step in latest.nodes]
        if plan.steps and not steps and selection.task_ids is not None:
            raise Refusal(409, f"The current version of the Dag has none of these tasks; set {_LATEST} to false")
        request = run_pb2.RerunWorkflowRunRequest(id=plan.found.run.id, steps=steps, only=True, latest=bool(latest))
        request.keep_items = selection.states == _FAILED
        await dags.call(exchange, "WorkflowRunService/RerunWorkflowRun", request)


async def clear_run(exchange: Exchange) -> Reply:
    """Lists the task instances that a clear selects, or reruns them if `dry_run` is false."""
    types = {"dry_run": bool, "only_failed": bool, _LATEST: bool}
    given = await parameters.body(exchange, types, fixed={**_UNSUPPORTED, "only_new": False})
    selection = Selection(states=_FAILED if given.get("only_failed") else ())
    plan = await _plan(exchange, await dag_runs.one(exchange), selection, {})
    if given.get("dry_run", True):
        listed = [views.instance(plan.found, instance) for instance in plan.instances]
        return Reply({"task_instances": listed, "total_entries": len(listed)})
    await _rerun(exchange, plan, selection, await _version_to_run(exchange, given))
    return await dag_runs.get_run(exchange)


async def clear_instances(exchange: Exchange) -> Reply:
    """Lists the matching task instances of a DAG's runs, and reruns them if `dry_run` is false."""
    flags = ("dry_run", "only_failed", "only_running", "include_upstream", "include_downstream", _LATEST)
    types = dict.fromkeys(flags, bool) | dict.fromkeys(("dag_run_id", "start_date", "end_date"), str)
    fixed = dict.fromkeys(("include_past", "include_future", "prevent_running_task"), False) | {"reset_dag_runs": True}
    given = await parameters.body(exchange, {**types, "task_ids": list}, fixed={**_UNSUPPORTED, **fixed})
    selection, graphs = _selection(given), dict[int, Graph]()
    plans = [await _plan(exchange, run, selection, graphs) for run in await _runs(exchange, given)]
    if sum(len(plan.instances) for plan in plans) > tasks.ROWS_MAX:
        raise Refusal(400, f"More than {tasks.ROWS_MAX} task instances match; narrow the dates")
    listed, latest = [], await _version_to_run(exchange, given)
    for plan in plans:
        instances = plan.instances
        if instances and not given.get("dry_run", True):
            await _rerun(exchange, plan, selection, latest)
            steps = {instance.step for instance in instances}
            instances = [
                instance for instance in await tasks.instances_of(exchange, plan.found) if instance.step in steps
            ]
        listed += [views.instance(plan.found, instance) for instance in instances]
    return Reply({"task_instances": listed, "total_entries": len(listed), **views.NO_CURSORS})


def _selection(given: Mapping[str, Any]) -> Selection:
    """Reads which task instances to clear, by default only failed ones, and refuses invalid filters."""
    failed, running = given.get("only_failed", True), given.get("only_running", False)
    if failed and running:
        raise unsupported("body", "only_running", "only_failed and only_running both are set to True")
    task_ids = given.get("task_ids")
    if task_ids is not None and not (task_ids and all(isinstance(task_id, str) for task_id in task_ids)):
        raise unsupported("body", "task_ids", "list at least one task id, without a map index")
    states = _FAILED if failed else ("running",) if running else ()
    upstream, downstream = given.get("include_upstream", False), given.get("include_downstream", False)
    return Selection(task_ids, states, upstream, downstream, one_run="dag_run_id" in given)


async def _runs(exchange: Exchange, given: Mapping[str, Any]) -> list[Any]:
    """Fetches the DAG runs that the body selects, by run id or by a range of logical dates."""
    if exchange.variables["dag_id"] == ALL:
        raise unsupported("path", "dag_id", "name one DAG")
    conditions = [
        Condition("logical_date", operator, [parameters.time_ms("body", name, given[name])])
        for name, operator in (("start_date", "gte"), ("end_date", "lte"))
        if name in given
    ]
    if "dag_run_id" not in given:
        return await dag_runs.several(exchange, conditions)
    if conditions or not given["dag_run_id"]:
        raise unsupported("body", "dag_run_id", "give either the id of a run or dates")
    return [await dag_runs.one(exchange, given["dag_run_id"])]
