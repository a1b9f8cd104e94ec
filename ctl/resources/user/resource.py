"""Users with their roles, and the join tokens that they give to devices."""

from __future__ import annotations

from typing import Any, Final

from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.output.times import age, span
from cloudless.ctl.resources.cells import labels
from cloudless.ctl.resources.resource import Column, Query, Resource, by_prefix


def token_status(token: Any, now_ms: int) -> str:
    if token.revoked:
        return "revoked"
    if token.expires_at_ms <= now_ms:
        return "expired"
    return "used up" if token.uses >= token.max_uses else "active"


def _list_tokens(app: App, _query: Query) -> tuple[list[Any], int]:
    return app.client.pages("Token", "ListTokens", control_pb2.ListTokensRequest(), "tokens")


def _get_token(app: App, name: str) -> Any:
    return by_prefix(_list_tokens(app, Query())[0], lambda token: token.id, name, "token")


TOKEN: Final = Resource(
    "token",
    "tokens",
    ("tok",),
    False,
    (
        Column("ID", lambda t, _: t.id),
        Column("STATUS", lambda t, at: token_status(t, at.now_ms)),
        Column("NODES", lambda t, _: t.node_pattern),
        Column("USES", lambda t, _: f"{t.uses}/{t.max_uses}"),
        Column("EXPIRES", lambda t, at: span(t.expires_at_ms - at.now_ms) if t.expires_at_ms > at.now_ms else ""),
        Column("REGION", lambda t, _: t.region),
        Column("ZONE", lambda t, _: t.zone),
        Column("AGE", lambda t, at: age(t.created_at_ms, at.now_ms)),
        Column("LABELS", lambda t, _: labels(t.labels), wide=True),
        Column("CREATED BY", lambda t, _: t.created_by, wide=True),
        Column("USED BY", lambda t, _: ",".join(t.used_by), wide=True),
    ),
    _list_tokens,
    _get_token,
    lambda t: t.id,
)


def roles(bindings: Any) -> str:
    """`admin`, `operator@shop`: a role without a namespace holds everywhere."""
    words = []
    for binding in bindings:
        role = field_word(binding, "role")
        words.append(role if binding.namespace == "*" else f"{role}@{binding.namespace}")
    return ",".join(words)


def _list_users(app: App, _query: Query) -> tuple[list[Any], int]:
    return list(app.client.call("User", "ListUsers", control_pb2.ListUsersRequest()).users), 0


def _get_user(app: App, name: str) -> Any:
    return by_prefix(_list_users(app, Query())[0], lambda user: user.name, name, "user")


USER: Final = Resource(
    "user",
    "users",
    (),
    False,
    (
        Column("NAME", lambda u, _: u.name),
        Column("ROLES", lambda u, _: roles(u.bindings)),
        Column("STATUS", lambda u, _: "revoked" if u.revoked else "active"),
        Column("AGE", lambda u, at: age(u.created_at_ms, at.now_ms)),
    ),
    _list_users,
    _get_user,
    lambda u: u.name,
)
