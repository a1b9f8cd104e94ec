"""Defines how users, with their role bindings and credentials, are listed, shown and revoked."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2, people_pb2
from cloudless.ctl.app import App
from cloudless.ctl.output.formats import field_word, plain
from cloudless.ctl.output.times import age
from cloudless.ctl.resources import kinds
from cloudless.ctl.resources.describe import fields
from cloudless.ctl.resources.resource import Column, Query, Resource, by_prefix

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2


def roles(bindings: Sequence[types_pb2.RoleBinding]) -> str:
    """Formats role bindings as in `admin,operator@shop`: a role without a namespace holds everywhere."""
    words = []
    for binding in bindings:
        role = field_word(binding, "role")
        words.append(role if binding.namespace == "*" else f"{role}@{binding.namespace}")
    return ",".join(words)


def _list_users(app: App, _query: Query) -> tuple[list[people_pb2.Person], int]:
    return list(rpc.ListPeople(app.client, people_pb2.ListPeopleRequest()).people), 0


def _get_user(app: App, name: str) -> object:
    return by_prefix(_list_users(app, Query())[0], lambda user: user.name, name, "user")


def _revoke_user(app: App, _namespace: str, name: str, _force: bool) -> None:
    rpc.RevokeUser(app.client, control_pb2.RevokeUserRequest(name=name))


USER: Final = Resource(
    kinds.USER,
    (
        Column("NAME", lambda u, _: u.name),
        Column("ROLES", lambda u, _: roles(u.bindings) or "-"),
        Column("STATUS", lambda u, _: u.status or ("revoked" if u.revoked else "active")),
        Column("AGE", lambda u, at: age(u.created_at_ms, at.now_ms) if u.created_at_ms else "-"),
        Column("SESSIONS", lambda u, _: str(len(u.sessions))),
        Column("TOKENS", lambda u, _: str(len(u.tokens))),
        Column("CERTIFICATES", lambda u, _: str(len(u.certificates))),
        Column("DEVICES", lambda u, _: ",".join(device.name for device in u.devices) or "-"),
        Column("SITES", lambda u, _: ",".join(dict.fromkeys(site.host for site in u.sites)) or "-"),
        Column("2FA", lambda u, _: "on" if u.has_second_factor else "off" if u.has_password else "-"),
    ),
    _list_users,
    _get_user,
    lambda u: u.name,
    lambda _app, user: fields(plain(user)),
    has_labels=False,
    delete=_revoke_user,
    deleted_word="revoked",
)
