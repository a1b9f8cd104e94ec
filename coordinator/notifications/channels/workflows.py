"""Runs the leader's loop that sends the notifications of workflows to channels.

It leases each task as a worker would, so the run's retries and history apply. The built-in worker cannot do this work,
because a namespace's operators control it and must not see an admin's URL.
"""

import asyncio
from collections.abc import Collection
from typing import Final

import structlog

from cloudless.coordinator.notifications.channels.heartbeat import ACTOR
from cloudless.coordinator.notifications.channels.sender import TIMEOUT_S, Sender
from cloudless.coordinator.notifications.core.channel import Message, find_channel, refusal_of_workflows
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.workflows.api import task_links
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import engine_of
from cloudless.coordinator.workflows.runs.index import CHANNEL, Entry
from cloudless.coordinator.workflows.runs.polling import Leased, Poll
from cloudless.errors import CloudlessError
from cloudless.notifications.tasks import NO_ADDRESS, NO_ADDRESS_MESSAGE, task_message
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.run import Failure

log = structlog.get_logger(__name__)

LEASE_MS: Final = int(TIMEOUT_S * 1000) + 15_000
_NAMESPACES_AT_ONCE: Final = 3  # each sends one message at a time
_RETRY_S: Final = 1.0


class WorkflowMessages(LeaderLoop):
    def __init__(self, backend: Backend) -> None:
        self._backend, self._engine, self._sender = backend, engine_of(backend), Sender(backend)
        super().__init__(backend.store, "workflow-messages", prepare=self._engine.index.settle)
        self._busy: set[str] = set()
        self._turns = asyncio.Semaphore(_NAMESPACES_AT_ONCE)
        self._engine.index.on_run.append(self._on_run)

    def end_term(self) -> None:
        self._busy = set()

    def _on_run(self, _namespace: str, _run_id: int, added: Collection[Entry]) -> None:
        """Wakes the loop if the run has queued a channel task."""
        if any(bucket[0] == CHANNEL for bucket, _ in added):
            self.wake()

    async def lead(self, term: int) -> None:
        """Starts sending the next message of each namespace that has channel tasks and is idle."""
        for _, namespace in self._engine.index.buckets(CHANNEL):
            if namespace not in self._busy:
                self._busy.add(namespace)
                self.spawn(self._send_next(namespace))

    async def _send_next(self, namespace: str) -> None:
        """Leases one channel task of the namespace, delivers it, and reports the result to its run."""
        try:
            async with self._turns:
                for leased in await self._engine.polls.poll(Poll((CHANNEL, namespace), ACTOR, LEASE_MS, 1, ACTOR), 0):
                    await self._engine.send(namespace, leased.run.id, await self._attempt(namespace, leased))
        except CloudlessError as error:  # the run has ended, or the lease will
            log.info("notifications.workflow_task_dropped", namespace=namespace, cause=error.message)
            await asyncio.sleep(_RETRY_S)
        self._busy.discard(namespace)
        self.wake()

    async def _attempt(self, namespace: str, leased: Leased) -> events.Event:
        """Sends a leased task's message, and returns the event that completes or fails the task."""
        token, graph = leased.token, graph_of(leased.version)
        given = await task_links.notification_input(self._backend, graph, leased.run, token)
        name = given["channel"]
        channel = find_channel(self._engine.store.snapshot.state, name)
        if channel is None or not channel.admits_workflows_of(namespace):
            failure = Failure("ChannelUnavailable", refusal_of_workflows(name, namespace))
            return events.Fail(token.id, token.attempt, failure, retries=0)
        code = task_links.answer_code(self._backend, graph, leased.run, token)
        subject, text, facts, _, link = task_message(given, code)
        message = Message(
            id=leased.run.step_key(token),
            type="workflow",
            title=subject,
            body=text.removeprefix(f"{subject}."),
            link=link,
            data=facts,
        )
        try:
            await self._sender.send(channel, message)
        except CloudlessError as error:
            return events.Fail(token.id, token.attempt, Failure(error.reason, f"channel {name}: {error.message}"))
        if code and not link:
            return events.Fail(token.id, token.attempt, Failure(NO_ADDRESS, NO_ADDRESS_MESSAGE), retries=0)
        return events.Complete(token.id, token.attempt)
