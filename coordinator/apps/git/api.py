"""Implements AppGitService."""

import hmac
import re
from contextlib import suppress
from typing import Final

from cloudless.api.v1 import app_git_pb2 as pb
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.apps.core.history import find_app
from cloudless.coordinator.apps.git import follower_api
from cloudless.coordinator.apps.git.state import RecordAppGit, RequestAppSync, followed
from cloudless.coordinator.rpc.access import LOGIN, in_namespace, namespace_or_default, operate
from cloudless.coordinator.rpc.backend import BaseHandlers
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import LOCAL, WRITE, Method, Servicer
from cloudless.coordinator.rpc.services.workload.admission import role_in
from cloudless.core.replacing import replace
from cloudless.core.syntax.labels import is_dns_label
from cloudless.errors import CloudlessError, Conflict, InvalidArgument, Unauthenticated
from cloudless.resources.app.git import NOTIFY_GAP_MS, WEBHOOK
from cloudless.resources.app.model import App

WEBHOOK_BYTES_MAX: Final = 60 * 1024  # a connection without a credential may send 64 KiB


class AppGit(BaseHandlers):
    async def SyncApp(self, request: pb.SyncAppRequest, context: object) -> pb.SyncAppResponse:
        """Requests a sync with the app's repository, optionally with a rebuild or a takeover."""
        key = _key(request)
        role = role_in(current().caller, key[0]) if request.take_over else ""
        return pb.SyncAppResponse(state=await self._request(RequestAppSync(*key, request.rebuild, role)))

    async def ApproveAppCommit(
        self, request: pb.ApproveAppCommitRequest, context: object
    ) -> pb.ApproveAppCommitResponse:
        """Requests a sync that approves the commit, given as 7 to 64 hex digits; returns the git state."""
        if not re.fullmatch("[0-9a-f]{7,64}", request.commit):
            raise InvalidArgument("commit must be 7 to 64 hexadecimal digits", reason="BadValue")
        command = RequestAppSync(*_key(request), approved=request.commit)
        return pb.ApproveAppCommitResponse(state=await self._request(command))

    async def _request(self, command: RequestAppSync) -> pb.AppGitState:
        """Commits the sync request, and returns the app's git state after it."""
        await self._backend.write(command)
        return to_proto(followed(find_app(self._backend.state, command.namespace, command.name))[1], pb.AppGitState)

    async def NotifyAppPush(self, request: pb.NotifyAppPushRequest, context: object) -> pb.NotifyAppPushResponse:
        """Records a signed webhook call, at most once per `NOTIFY_GAP_MS`. The follower polls once more after the gap,
        so a call within it is not lost."""
        app = self._backend.state.table(App).get((namespace_or_default(request.namespace), request.name))
        if app is None or not self._is_signed(app, request):
            raise Unauthenticated("there is no such webhook, or the signature is wrong", reason="WebhookRefused")
        (_, git), now_ms = followed(app), self._backend.store.now_ms()
        if not 0 <= now_ms - git.notified_at_ms < NOTIFY_GAP_MS:
            command = RecordAppGit(app.metadata.namespace, request.name, git, replace(git, notified_at_ms=now_ms))
            with suppress(Conflict):  # another call has won, or the follower has just polled
                await self._backend.store.propose(command, actor="system/webhook")
        return pb.NotifyAppPushResponse()

    def _is_signed(self, app: App, request: pb.NotifyAppPushRequest) -> bool:
        """Returns whether a push carries the app's webhook secret, as an HMAC signature or a token."""
        secret = b""
        if app.spec.git and app.spec.git.webhook_secret and len(request.body) <= WEBHOOK_BYTES_MAX:
            with suppress(CloudlessError):
                values = follower_api.opened(self._backend, app.metadata.namespace, app.spec.git.webhook_secret)
                secret = values.get(WEBHOOK, b"").strip()
        signature = hmac.digest(secret, request.body, "sha256").hex().encode()
        given, wanted = (request.signature, signature) if request.signature else (request.token, secret)
        return bool(secret) and hmac.compare_digest(given.encode(), wanted)


def _key(request: pb.ApproveAppCommitRequest | pb.SyncAppRequest) -> tuple[str, str]:
    """Returns the app's (namespace, name), and raises InvalidArgument unless both are DNS labels."""
    key = namespace_or_default(request.namespace), request.name
    if not all(map(is_dns_label, key)):
        raise InvalidArgument("the namespace or the name of the app is not valid", reason="BadValue")
    return key


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["AppGitService"],
        AppGit,
        (
            Method("SyncApp", operate(in_namespace), WRITE, "POST /v1/apps/{name}:sync"),
            Method("ApproveAppCommit", operate(in_namespace), WRITE, "POST /v1/apps/{name}:approve"),
            Method("NotifyAppPush", LOGIN, LOCAL, None),
        ),
    ),
    follower_api.SERVICER,
)
