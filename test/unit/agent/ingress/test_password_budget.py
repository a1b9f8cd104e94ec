"""HAProxy hashes once for each user at every load, so one namespace could make that time out for all."""

from __future__ import annotations

from cloudless.agent.ingress.routes import checked
from cloudless.api.v1.ingress_table_pb2 import IngressTable, IngressUser, IngressUserList
from cloudless.testing.network.ingress_node import route

COSTLY = "$2y$12$" + "a" * 53


def test_a_namespace_has_a_limited_share_of_the_hashing() -> None:
    prefixes = {f"greedy/{n}": f"u{n}" for n in range(6)} | {f"same/{n}": "u" for n in range(6)}
    lists = [
        IngressUserList(id=name, users=[IngressUser(name=f"{prefix}-{n}", password_hash=COSTLY) for n in range(8)])
        for name, prefix in prefixes.items()
    ]
    routes = [route("x.test", f"/{name}", id=name, user_list=name) for name in prefixes]
    routing = checked(IngressTable(routes=routes, user_lists=lists))
    assert list(routing.rejected) == ["greedy/4", "greedy/5"]
    assert [len(each.users.crypt) for each in routing.routes if each.users] == [8] * 4 + [0] * 2 + [8] * 6
