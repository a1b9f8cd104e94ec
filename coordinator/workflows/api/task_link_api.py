"""Implements the RPCs whose only credential is the code of an approval's answer link."""

import hmac
import re
from typing import Any, Final

from cloudless.aio import work_pool
from cloudless.api.v1 import task_pb2 as pb
from cloudless.coordinator.access.login.limits import LoginLimit
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import ANONYMOUS, note_for_audit
from cloudless.coordinator.rpc.connections.sources import source_of
from cloudless.coordinator.workflows.api import people
from cloudless.coordinator.workflows.api.task_links import code_of, masked_task
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import engine_of
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.errors import FailedPrecondition, InvalidArgument, PermissionDenied
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Graph
from cloudless.workflow.engine.model.run import Run, Token
from cloudless.workflow.engine.values import json_values

ACTOR: Final = "link"  # the name of an account always has a slash
_CODE: Final = re.compile(r"([a-z0-9-]{1,63})\.([0-9]{1,18})\.([0-9]{1,18})\.[0-9a-f]{64}")


def _refused() -> PermissionDenied:
    """Returns the same error for every cause, so that a caller without a link learns nothing about runs."""
    return PermissionDenied(
        "this link does not work: the request was answered or withdrawn, it has expired, or the link is incomplete",
        reason="LinkRefused",
        remedy="open the whole link from the message, or ask its sender",
    )


class ApprovalLinks:
    def __init__(self, backend: Backend) -> None:
        self._backend, self._engine = backend, engine_of(backend)
        self._limit = LoginLimit(backend.clock)

    def _find(self, code: str) -> tuple[Graph, Run, Token]:
        """Returns the graph, run and token of a verified link code, or raises a refusal."""
        address = _CODE.fullmatch(code)
        found = self._engine.live(address[1], int(address[2])) if address else None
        if address is None or found is None:
            raise _refused()
        graph, run = graph_of(found[0]), found[1]
        return graph, run, self._verified(code, graph, run, int(address[3]))

    def _verified(self, code: str, graph: Graph, run: Run, token_id: int) -> Token:
        """Returns the task that the code is valid for. Raises if the code is wrong or the task is claimed."""
        task = run.tokens.get(token_id)
        if task is None or not hmac.compare_digest(code, code_of(self._backend, graph, run, task)):
            raise _refused()
        if task.holder:
            remedy = "the link works again if they release it"
            raise FailedPrecondition("another approver has claimed this request", reason="TaskClaimed", remedy=remedy)
        return task

    async def InspectApprovalLink(
        self, request: pb.InspectApprovalLinkRequest, context: Any
    ) -> pb.InspectApprovalLinkResponse:
        """Returns the title, masked input and deadline of the approval that the link's code names."""
        with self._limit.call(source_of(context.peer())):
            task = await work_pool.compute(ANONYMOUS.share, masked_task, *self._find(request.code), True)
        return pb.InspectApprovalLinkResponse(
            title=task.title, input_json=task.input_json, deadline_ms=task.deadline_ms
        )

    async def DecideByApprovalLink(
        self, request: pb.DecideByApprovalLinkRequest, context: Any
    ) -> pb.DecideByApprovalLinkResponse:
        """Verifies the link's code, and completes its approval task with the verdict and comment."""
        with self._limit.call(source_of(context.peer())):
            _, found, task = self._find(request.code)
            if not request.HasField("approved"):
                raise InvalidArgument("approved is required: true or false", reason="FieldRequired")
            namespace, verdict = found.header.origin.namespace, "approved" if request.approved else "rejected"
            note_for_audit(actor=ACTOR, namespace=namespace, resource=f"run/{found.id}", detail=verdict)
            answer = people.decision({"approved": request.approved}, request.comment, actor=ACTOR)

            def decide(transaction: Transaction) -> None:
                """Verifies the link's code again, and completes the approval task with the answer."""
                # The log orders transactions, so of several concurrent answers only one finds the task open.
                if (run := transaction.run(namespace, found.id)) is None:
                    raise _refused()
                self._verified(request.code, transaction.graph(run), run, task.id)
                event = events.Complete(task.id, 0, json_values.encode(answer), actor=ACTOR)
                transaction.send(namespace, run.id, event)

            await self._engine.transact(decide, namespace=namespace)
        return pb.DecideByApprovalLinkResponse()
