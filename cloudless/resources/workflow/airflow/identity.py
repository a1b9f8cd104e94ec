"""Airflow's ids allow more characters than our names do, so a workflow and its steps keep them in a variable."""

from __future__ import annotations

from typing import Final

from cloudless.workflow.engine.model.graph import Graph, Language, Node
from cloudless.workflow.engine.values import json_values

VARIABLE: Final = "_airflow"
ADDED: Final = "_-"  # begins the name of a step that is no task
PART_OF: Final = "partOf"  # of such a step: the task's step that it prepares
CAUSES: Final = {  # by Airflow's type of run
    "manual": "manual",
    "operator_triggered": "task",
    "scheduled": "schedule",
    "backfill": "backfill",
    "asset_triggered": "dataset",
}


def stated(node: Node, name: str) -> str:
    """`dag` or `file` of the root, and `task` or `operator` of a step. Empty if no DAG file made the node."""
    for value in (each.value for each in node.inputs):
        if value.language in (Language.JSON, Language.TEMPLATE) and value.text.startswith(f'{{"{VARIABLE}":{{'):
            return str(json_values.decode(value.text)[VARIABLE].get(name, ""))
    return ""


def task_id(node: Node) -> str:
    return stated(node, "task") or node.id


def is_task(graph: Graph, node: Node) -> bool:
    return bool(stated(node, "task") or not stated(graph.root, "dag"))


def is_in_dates(node: Node, logical_ms: int) -> bool:
    """Whether a run with that logical date has the task. Airflow creates none outside its start_date and end_date."""
    return int(stated(node, "startMs") or 0) <= logical_ms <= int(stated(node, "endMs") or logical_ms)


def owner(node: Node) -> str:
    """The step of the task that the node is, or is a part of."""
    return (node.id.startswith(ADDED) and stated(node, PART_OF)) or node.id
