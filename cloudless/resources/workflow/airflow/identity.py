"""Reads Airflow's ids from a compiled graph, which keeps them in a variable as they may not be valid names."""

from __future__ import annotations

from typing import Final

from cloudless.workflow.engine.model.dag_files import ADDED as ADDED
from cloudless.workflow.engine.model.dag_files import PART_OF as PART_OF
from cloudless.workflow.engine.model.dag_files import VARIABLE as VARIABLE
from cloudless.workflow.engine.model.dag_files import owner as owner
from cloudless.workflow.engine.model.dag_files import stated as stated
from cloudless.workflow.engine.model.graph import Graph, Node

CAUSES: Final = {  # by Airflow's type of run
    "manual": "manual",
    "operator_triggered": "task",
    "scheduled": "schedule",
    "backfill": "backfill",
    "asset_triggered": "dataset",
}


def task_id(node: Node) -> str:
    """Returns the Airflow task id that the node states, or else the node's own id."""
    return stated(node, "task") or node.id


def is_task(graph: Graph, node: Node) -> bool:
    """Returns whether a graph node is one of Airflow's tasks. In a workflow that is no DAG, every node is."""
    return bool(stated(node, "task") or not stated(graph.root, "dag"))


def is_in_dates(node: Node, logical_ms: int) -> bool:
    """Returns whether a run with this logical date has the task: it must be within start_date and end_date."""
    return int(stated(node, "startMs") or 0) <= logical_ms <= int(stated(node, "endMs") or logical_ms)
