"""The User type, with its role bindings."""

from __future__ import annotations

from typing import Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.output.formats import field_word, plain
from cloudless.ctl.output.times import age
from cloudless.ctl.resources import kinds
from cloudless.ctl.resources.describe import fields
from cloudless.ctl.resources.resource import Column, Query, Resource, by_prefix


def roles(bindings: Any) -> str:
    """`admin`, `operator@shop`: a role without a namespace holds everywhere."""
    words = []
    for binding in bindings:
        role = field_word(binding, "role")
        words.append(role if binding.namespace == "*" else f"{role}@{binding.namespace}")
    return ",".join(words)


def _list_users(app: App, _query: Query) -> tuple[list[Any], int]:
    return list(rpc.ListUsers(app.client, control_pb2.ListUsersRequest()).users), 0


def _get_user(app: App, name: str) -> Any:
    return by_prefix(_list_users(app, Query())[0], lambda user: user.name, name, "user")


def _revoke_user(app: App, _namespace: str, name: str, _force: bool) -> None:
    rpc.RevokeUser(app.client, control_pb2.RevokeUserRequest(name=name))


USER: Final = Resource(
    kinds.USER,
    (
        Column("NAME", lambda u, _: u.name),
        Column("ROLES", lambda u, _: roles(u.bindings)),
        Column("STATUS", lambda u, _: "revoked" if u.revoked else "active"),
        Column("AGE", lambda u, at: age(u.created_at_ms, at.now_ms)),
    ),
    _list_users,
    _get_user,
    lambda u: u.name,
    lambda _app, user: fields(plain(user)),
    has_labels=False,
    delete=_revoke_user,
    deleted_word="revoked",
)
