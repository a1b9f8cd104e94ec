"""Defines how join tokens, which enroll nodes, are listed, shown and revoked."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.output.times import age, instant, span
from cloudless.ctl.resources import cells, kinds
from cloudless.ctl.resources.describe import labels, pair
from cloudless.ctl.resources.resource import Column, Query, Resource, by_prefix

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2


def token_status(token: types_pb2.JoinToken, now_ms: int) -> str:
    if token.revoked:
        return "revoked"
    if token.expires_at_ms <= now_ms:
        return "expired"
    return "used up" if token.uses >= token.max_uses else "active"


def _list_tokens(app: App, _query: Query) -> tuple[list[types_pb2.JoinToken], int]:
    return rpc.ListTokens.pages(app.client, control_pb2.ListTokensRequest())


def _get_token(app: App, name: str) -> object:
    return by_prefix(_list_tokens(app, Query())[0], lambda token: token.id, name, "token")


def _revoke_token(app: App, _namespace: str, name: str, _force: bool) -> None:
    rpc.RevokeToken(app.client, control_pb2.RevokeTokenRequest(id=name))


def _describe(app: App, item: types_pb2.JoinToken) -> Iterator[str]:
    yield pair("Id", item.id)
    yield pair("Status", token_status(item, app.clock.now_ms()))
    yield pair("Nodes", item.node_pattern)
    yield pair("Region, zone", f"{item.region or '-'}, {item.zone or '-'}")
    yield pair("Labels", labels(item.labels))
    yield pair("Uses", f"{item.uses} of {item.max_uses}")
    yield pair("Used by", ", ".join(item.used_by) or "nobody")
    yield pair("Created", f"{instant(item.created_at_ms)} by {item.created_by or '-'}")
    yield pair("Expires", instant(item.expires_at_ms))


TOKEN: Final = Resource(
    kinds.TOKEN,
    (
        Column("ID", lambda t, _: t.id),
        Column("STATUS", lambda t, at: token_status(t, at.now_ms)),
        Column("NODES", lambda t, _: t.node_pattern),
        Column("USES", lambda t, _: f"{t.uses}/{t.max_uses}"),
        Column("EXPIRES", lambda t, at: span(t.expires_at_ms - at.now_ms) if t.expires_at_ms > at.now_ms else ""),
        Column("REGION", lambda t, _: t.region),
        Column("ZONE", lambda t, _: t.zone),
        Column("AGE", lambda t, at: age(t.created_at_ms, at.now_ms)),
        Column("LABELS", lambda t, _: cells.labels(t.labels), wide=True),
        Column("CREATED BY", lambda t, _: t.created_by, wide=True),
        Column("USED BY", lambda t, _: ",".join(t.used_by), wide=True),
    ),
    _list_tokens,
    _get_token,
    lambda t: t.id,
    _describe,
    has_labels=False,
    delete=_revoke_token,
    deleted_word="revoked",
)
