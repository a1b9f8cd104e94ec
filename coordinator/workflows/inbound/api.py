"""Implements WebhookService."""

from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from cloudless.aio import work_pool
from cloudless.api.v1 import webhook_pb2 as pb
from cloudless.coordinator.rpc.access import LOGIN, in_namespace, namespace_or_default, operate
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import ANONYMOUS, current, note_for_audit
from cloudless.coordinator.rpc.method import LOCAL, WRITE, Method, Servicer
from cloudless.coordinator.workflows.builtin.tasks import secret_value
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.coordinator.workflows.inbound import requests
from cloudless.coordinator.workflows.runs import starts
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import engine_of
from cloudless.coordinator.workflows.triggers import loop
from cloudless.coordinator.workflows.triggers.messages import Message
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound
from cloudless.workflow import connectors
from cloudless.workflow.engine.model.graph import Webhook
from cloudless.workflow.expressions.context import ExpressionError

BODY_BYTES_MAX: Final = 60 * 1024  # a connection without a credential may send 64 KiB

type _Found = tuple[WorkflowVersion, Webhook]


class Webhooks:
    def __init__(self, backend: Backend) -> None:
        self._backend, self._engine = backend, engine_of(backend)
        self._catalog = loop.catalog_of(self._engine)

    async def CallWebhook(self, request: pb.CallWebhookRequest, context: object) -> pb.CallWebhookResponse:
        """Serves a webhook call as the authenticated caller, and raises NotFound for an unknown webhook."""
        await self._backend.store.read_barrier()
        if not (found := await self._find(request.namespace, request.call)):
            remedy = "`cloudlessctl workflow validate FILE` lists those of a process"
            raise NotFound(f"there is no webhook {request.call.id[:200]!r}", reason="WebhookNotFound", remedy=remedy)
        note_for_audit(resource=f"webhook/{request.call.id}")
        return pb.CallWebhookResponse(reply=await self._serve(found, request.call, current().caller.actor))

    async def CallPublicWebhook(
        self, request: pb.CallPublicWebhookRequest, context: object
    ) -> pb.CallPublicWebhookResponse:
        """Serves the webhooks that admit the call, and answers without a reply if none does."""
        call = request.call
        found = [pair for pair in await self._find(request.namespace, call) if await self._admits(*pair, call)]
        return pb.CallPublicWebhookResponse(
            reply=await self._serve(found, call, f"webhook/{call.id}") if found else None
        )

    async def _find(self, namespace: str, call: pb.WebhookCall) -> list[_Found]:
        """Returns each workflow version and webhook in the namespace that has the call's id."""
        if len(call.body) > BODY_BYTES_MAX:
            raise InvalidArgument("the body of a webhook has at most 60 KiB", reason="ValueTooLarge")
        await self._engine.index.settle()
        namespace = namespace_or_default(namespace)
        names = sorted(self._catalog.webhooks.get((namespace, call.id), ()))
        versions = (starts.version_in(self._backend.state, namespace, name) for name in names)
        return [
            (version, hook)
            for version in versions
            for hook in graph_of(version).definition.webhooks
            if hook.id == call.id
        ]

    async def _admits(self, version: WorkflowVersion, hook: Webhook, call: pb.WebhookCall) -> bool:
        """Returns whether the call has the webhook's credentials. It hides every error, so that an unauthenticated
        client learns no cause."""
        with suppress(FailedPrecondition, InvalidArgument, ExpressionError, UnicodeDecodeError):
            secrets = {
                key: secret_value(self._backend, version.namespace, f"{connectors.SECRET}/{key}").decode().strip()
                for text in hook.credentials
                for key in connectors.secret_keys(text)
            }
            now_ms = self._backend.store.now_ms()
            return await work_pool.compute(ANONYMOUS.share, requests.is_authentic, hook, secrets, call, now_ms)
        return False

    async def _serve(self, found: Sequence[_Found], call: pb.WebhookCall, actor: str) -> pb.WebhookReply:
        """Activates the one webhook that fits the call, and returns its reply. Several events may share an id, if their
        methods or conditions tell them apart."""
        namespace, now_ms, replies, activated = found[0][0].namespace, self._backend.store.now_ms(), [], {}
        for version, hook in found:
            try:
                decided = await work_pool.compute(namespace, requests.decide, hook, call, now_ms)
            except ExpressionError as error:
                raise InvalidArgument(f"an expression of the webhook: {error}", reason="ExpressionFailed") from None
            if isinstance(decided, requests.Activation):
                activated[hook.message or version.uid] = version, hook, decided
            else:
                replies.append(decided)
        if not activated:
            return min(replies, key=lambda reply: reply.status)
        if len(activated) > 1:
            remedy = "give each its own id or activation condition"
            names = ", ".join(sorted({entry[0].name for entry in activated.values()})[:10])
            message = f"the request fits several webhooks, of {names}"
            raise FailedPrecondition(message, reason="WebhookAmbiguous", remedy=remedy)
        ((version, hook, activation),) = activated.values()
        correlation = await self._activate(version, hook, activation, actor) | {"tenantId": "<default>"}
        return await work_pool.compute(namespace, requests.reply, hook, activation, correlation, now_ms)

    async def _activate(
        self, version: WorkflowVersion, hook: Webhook, given: requests.Activation, actor: str
    ) -> dict[str, object]:
        """Starts a run or publishes the webhook's message, and returns its key for the reply."""
        if not hook.message:
            request = starts.StartRequest(version.namespace, version.name, given.payload, actor, "webhook")
            return {"processInstanceKey": (await self._engine.start(request))[0]}
        message = Message(
            version.namespace, hook.message, given.key, given.payload, hook.ttl_ms, given.message_id, actor=actor
        )
        return {"messageKey": (await loop.publish(self._engine, message))[0].number}


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["WebhookService"],
        Webhooks,
        (Method("CallWebhook", operate(in_namespace), WRITE, None), Method("CallPublicWebhook", LOGIN, LOCAL, None)),
    ),
)
