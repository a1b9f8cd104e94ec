"""Builds the links in a human task's notifications: to its page, and to answer an approval without an account.

The code in an answer link is `NAMESPACE.RUN.TOKEN.MAC`. The MAC covers one attempt of one task, so nothing is stored:
every coordinator can check the code, and it stops working when that attempt ends. Only the senders of notifications
get a code. It is never part of a run, so no history, view or backup of a run has it.
"""

import hmac
from typing import Any

from cloudless.aio import work_pool
from cloudless.api.v1 import task_pb2 as pb
from cloudless.coordinator.network.ingress.links import console_url
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.workflows.api import people, views
from cloudless.workflow.engine.model.builtin import ANSWER_BY_LINK
from cloudless.workflow.engine.model.graph import Graph
from cloudless.workflow.engine.model.run import Role, Run, Status, Token, task_input
from cloudless.workflow.engine.payloads.masking import mask_of
from cloudless.workflow.engine.values import json_values


def code_of(backend: Backend, graph: Graph, run: Run, token: Token) -> str:
    """Returns the code of an open approval that allows links, and an empty text for any other token."""
    work = graph.nodes[token.node].work
    is_open_approval = token.task_type == people.APPROVAL and token.status is Status.WAITING
    if not is_open_approval or work is None or ANSWER_BY_LINK not in work.headers:
        return ""
    address = f"{run.header.origin.namespace}.{run.id}.{token.id}"
    # After a restore, a run can reach the same step again with other data. The time tells the two tasks apart.
    signed = json_values.encode([address, run.step_key(token), token.attempt, token.attempt_ms])
    mac = hmac.digest(backend.signer.derive("cloudless approval links"), signed.encode(), "sha256")
    return f"{address}.{mac.hex()}"


def _announced_task(run: Run, notification: Token) -> Token | None:
    """Returns the open task that a notification is about, or None if the token is about anything else."""
    if notification.role is not Role.HOOK:
        return None
    event = json_values.decode(task_input(run, notification))["event"]
    task = run.tokens.get(event["token"]) if event["type"] == "offered" else None
    return task if task is not None and task.status is Status.WAITING else None


def answer_code(backend: Backend, graph: Graph, run: Run, notification: Token) -> str:
    """Returns the secret part of a notification's answer link, or an empty text if it has none."""
    task = _announced_task(run, notification)
    return "" if task is None else code_of(backend, graph, run, task)


def masked_task(graph: Graph, run: Run, task: Token, whole: bool) -> pb.HumanTask:
    """Returns a task as a viewer sees it, for messages and links, which leave the fabric."""
    return views.human_task(graph, run, task, whole=whole, mask=mask_of(graph, run))


async def notification_input(backend: Backend, graph: Graph, run: Run, notification: Token) -> dict[str, Any]:
    """Returns the input of a notification with the facts that the engine lacks: `console`, and the task's `title`."""
    given: dict[str, Any] = json_values.decode(task_input(run, notification))
    given["console"] = console_url(backend)
    if (task := _announced_task(run, notification)) is not None:
        shown = await work_pool.compute(run.header.origin.namespace, masked_task, graph, run, task, False)
        given["title"] = shown.title
    return given
