"""Calls a coordinator as its users do: with invitations, passwords, codes and site logins."""

from __future__ import annotations

import base64
import hmac
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from google.protobuf import descriptor_pool
from google.protobuf.message_factory import GetMessageClass

from cloudless.aio.clock import SystemClock
from cloudless.coordinator.core.commands import UpdateNode
from cloudless.coordinator.rpc.registry import METHODS
from cloudless.identity.credentials import Credentials
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.testing.coordinator import RunningCoordinator, failure_of
from cloudless.testing.ctl import Outcome, in_thread

PASSWORD, OTHER = "correct horse battery", "another long password"
OPERATOR = {"role": "ROLE_OPERATOR", "namespace": "shop"}
ADMIN = {"role": "ROLE_ADMIN", "namespace": "*"}
WIKI, NETWORK, DAY_MS = "https://wiki.test", "10.193.0.0/20", 86_400_000
PATHS = {method.name: path for path, method in METHODS.items()}


class Ahead(SystemClock):
    by_ms = 0

    def now_ms(self) -> int:
        return super().now_ms() + self.by_ms


@dataclass
class World:
    c: RunningCoordinator
    clock: Ahead

    async def call(self, method: str, by: Credentials | str | None = None, /, **fields: Any) -> Any:
        """As the admin, or with these credentials or this token. An empty token is none."""
        rpc = descriptor_pool.Default().FindMethodByName(PATHS[method][1:].replace("/", "."))
        request, response = GetMessageClass(rpc.input_type)(**fields), GetMessageClass(rpc.output_type)
        async with self.c.channel(self.c.bearer(by) if isinstance(by, str) else by) as channel:
            return response.FromString(await channel.unary_unary(PATHS[method])(request.SerializeToString()))

    async def refusal(self, method: str, by: Credentials | str | None = None, /, **fields: Any) -> str:
        return (await failure_of(self.call(method, by, **fields))).reason

    async def ctl(self, line: str, *, stdin: str = "", file: Path | None = None) -> Outcome:
        return await in_thread(file or self.c.admin_context, *line.split(), stdin=stdin)

    async def member(self, name: str, *bindings: dict[str, str]) -> str:
        """The session of someone who has accepted an invitation."""
        invited = await self.call("InvitePerson", name=name, bindings=bindings)
        accepted = await self.call("AcceptInvitation", "", invitation=invited.invitation, password=PASSWORD)
        return str(accepted.result.bearer_token)

    def code(self, key: str) -> str:
        """Lets 30 s pass, and returns the code that an authenticator app then shows."""
        self.clock.by_ms += 30_000
        return authenticator_code(key, self.clock.now_ms())

    async def site(self, name: str, *users: str) -> Any:
        spec = {"rules": [{"host": f"{name}.test", "service": name}], "login": {"users": users}}
        return (await self.call("PutIngress", metadata={"name": name}, spec=spec)).ingress

    async def ingress_node(self) -> Credentials:
        node = await self.c.node("edge")
        await self.c.store.propose(UpdateNode("edge", set_labels={INGRESS_LABEL: "true"}), actor="user/admin")
        return node

    async def site_redirect(self, node: Credentials, by: str | None) -> dict[str, str]:
        """What the node sends to finish a login to the wiki."""
        started = await self.call("StartSiteLogin", node, origin=WIKI, ingress="default/wiki", client="192.0.2.1")
        request = dict(parse_qsl(urlsplit(started.authorization_url).fragment))["request"]
        url = (await self.call("AuthorizeSiteLogin", by, site_request=request)).redirect_url
        assert url.startswith(f"{WIKI}/.cloudless/callback?")
        return {"origin": WIKI, "login": started.login, "client": "192.0.2.1", **dict(parse_qsl(urlsplit(url).query))}


def authenticator_code(key: str, at_ms: int) -> str:
    """Computes the code of RFC 6238 as an authenticator app does, without the product's library."""
    digest = hmac.digest(base64.b32decode(key), (at_ms // 30_000).to_bytes(8), "sha1")
    offset = digest[-1] & 15
    return f"{(int.from_bytes(digest[offset : offset + 4]) & 0x7FFFFFFF) % 10**6:06}"
