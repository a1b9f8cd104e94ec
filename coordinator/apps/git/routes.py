"""Serves the webhook of an app, as GitHub, Gitea, Forgejo and GitLab call it: POST /git/NAMESPACE/APP."""

from typing import Final

from cloudless.api.v1 import app_git_pb2 as pb
from cloudless.coordinator.apps.git.api import WEBHOOK_BYTES_MAX
from cloudless.coordinator.rpc.gateway.foreign import Exchange, ForeignApi, ForeignRoute, Reply


async def _notify(exchange: Exchange) -> Reply:
    """Passes a webhook's body, signature and token to NotifyAppPush, and answers 204."""

    def header(name: str) -> str:
        return exchange.headers.get(name, "").encode(errors="replace").decode()

    exchange.bytes_max = WEBHOOK_BYTES_MAX
    request = pb.NotifyAppPushRequest(
        namespace=exchange.namespace,
        name=exchange.variables["app"],
        body=await exchange.body(),
        signature=header("X-Hub-Signature-256").removeprefix("sha256=") or header("X-Gitea-Signature"),
        token=header("X-Gitlab-Token"),
    )
    await exchange.call("AppGitService/NotifyAppPush", request)
    return Reply(status=204)


API: Final = ForeignApi(
    "/git/{namespace}",
    (ForeignRoute("POST", "/{app}", None, _notify),),
    lambda error, status, path: Reply({"error": {"reason": error.reason, "message": error.message}}, status),
)
