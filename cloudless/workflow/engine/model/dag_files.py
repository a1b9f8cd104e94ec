"""Reads what a DAG file states about its tasks beyond the graph. Each node keeps that in a variable."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from cloudless.workflow.engine.model.graph import ROOT, Graph, Language, Node
from cloudless.workflow.engine.values import json_values

VARIABLE: Final = "_airflow"
ADDED: Final = "_-"  # begins the name of a step that is no task
PART_OF: Final = "partOf"  # of such a step: the task's step that it prepares
ROLE: Final = "role"  # of a task: SETUP, TEARDOWN or none
SETUP: Final = "setup"
TEARDOWN: Final = "teardown"
SETUPS: Final = "setups"  # of a task: the steps, separated by spaces, whose resources it uses or tears down


def stated(node: Node, name: str) -> str:
    """Returns a fact from the node's DAG file, such as the root's `dag` or a step's `operator`; "" if it has none."""
    for value in (assignment.value for assignment in node.inputs):
        if value.language in (Language.JSON, Language.TEMPLATE) and value.text.startswith(f'{{"{VARIABLE}":{{'):
            return str(json_values.decode(value.text)[VARIABLE].get(name, ""))
    return ""


def owner(node: Node) -> str:
    """Returns the id of the step of the task that the node is, or is a part of."""
    return (node.id.startswith(ADDED) and stated(node, PART_OF)) or node.id


def is_teardown(graph: Graph, node: Node) -> bool:
    return stated(graph.nodes.get(owner(node), node), ROLE) == TEARDOWN


def setups_of(node: Node) -> list[str]:
    """Returns the ids of the setup tasks that the node's variable lists."""
    return stated(node, SETUPS).split()


def teardowns_of(graph: Graph, setups: Collection[str]) -> set[str]:
    """Returns the ids of the top-level teardown tasks that belong to any of these setups."""
    teardowns = (node for node in graph.members.get(ROOT, ()) if stated(node, ROLE) == TEARDOWN)
    return {node.id for node in teardowns if any(setup in setups for setup in setups_of(node))}


def surrounding(graph: Graph, steps: Collection[str]) -> set[str]:
    """Returns the setups and teardowns that must run again if these steps do, with the steps that prepare them."""
    work = (graph.nodes[step] for step in steps if not stated(graph.nodes[step], ROLE))
    setups = {setup for node in work for setup in setups_of(node)}
    found = setups and setups | teardowns_of(graph, setups)
    return {node.id for node in graph.members.get(ROOT, ()) if owner(node) in found}
