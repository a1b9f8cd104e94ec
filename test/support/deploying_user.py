"""A user who deploys one project through each entry point, against a coordinator in the test's event loop."""

from __future__ import annotations

import asyncio
import ssl
import warnings
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from cloudless.client import ChangeWarning, Client
from cloudless.core.model import Role
from cloudless.core.secret import SecretRecord
from cloudless.core.service import Service
from cloudless.errors import CloudlessError
from cloudless.resources.app.model import App
from cloudless.resources.ingress.model import Ingress
from cloudless.resources.volume.model import PersistentVolume
from cloudless.testing.console_client import console_client, pasted
from cloudless.testing.ctl import in_thread
from cloudless.testing.followed_app import Fabric, following


@dataclass
class Said:
    is_applied: bool
    text: str
    reasons: set[str] | None = None  # None: the entry point gives only text


class User:
    def __init__(self, fabric: Fabric) -> None:
        self.fabric, self.c, self.directory = fabric, fabric.c, fabric.directory / "shop"
        self.directory.mkdir()

    def write(self, text: str) -> str:
        self.file = self.directory / ("compose.yaml" if "services:" in text else "app.yaml")
        self.file.write_text(text)
        return str(self.file)

    @property
    def revision(self) -> int:
        return int(self.c.state.table(App).get(("default", "shop"), App()).current.number)

    def stored(self) -> list[Any]:
        state = self.c.state
        tables = (state.workloads, state.table(PersistentVolume), state.table(Ingress), state.table(Service))
        login = state.table(SecretRecord).get(("default", "login"))
        return [*({key[1]: each.spec for key, each in table.items()} for table in tables), login, self.revision]

    def hosts(self) -> dict[str, str]:
        """The name of each one's ingress."""
        return {rule.host: name for name, spec in self.stored()[2].items() for rule in spec.rules}

    def volume(self, name: str) -> Any:
        return self.c.state.table(PersistentVolume)["default", name].spec

    def tls(self) -> ssl.SSLContext:
        context = ssl.create_default_context(cadata=self.c.admin.bundle_pem.decode())
        context.check_hostname = False
        return context

    async def cli(self, *words: str) -> Said:
        done = await in_thread(self.c.admin_context, *words)
        return Said(done.code == 0, done.err)

    async def apply(self, text: str) -> Said:
        if "services:" in text and not self.revision:  # so that its workloads have the names of an app's
            return await self.compose_up(text)
        return await self.cli("apply", "-f", self.write(text))

    async def compose_up(self, text: str) -> Said:
        return await self.cli("compose", "-f", self.write(text), "up", "-d")

    async def app_apply(self, text: str) -> Said:
        return await self.cli("app", "apply", "shop", "-f", self.write(text))

    async def client(self, text: str, app: str = "shop") -> Said:
        with (
            Client.from_context(config_file=self.c.admin_context) as client,
            warnings.catch_warnings(record=True) as got,
        ):
            warnings.simplefilter("always")
            try:
                await asyncio.to_thread(client.apply, Path(self.write(text)), app=app)
            except CloudlessError as error:
                return Said(False, error.message, {error.reason})
        found = [each.message.finding for each in got if isinstance(each.message, ChangeWarning)]
        return Said(True, "\n".join(map(str, found)), {each.reason for each in found})

    async def console(self, text: str) -> Said:
        body = pasted(None, {Path(self.write(text)).name: text}, name="shop", revision=self.revision)
        async with console_client(f"https://{self.c.coordinator.rpc.http_address}", tls=self.tls()) as console:
            await console.log_in(token=await self.c.api_token((Role.ADMIN, "*")))
            async with console.request("POST", "/console/manifests:apply", json=body) as response:
                answer = await response.json()
        refused = (resource["error"] for resource in answer.get("resources", ()) if "error" in resource)
        if error := answer.get("error") or next(refused, None):
            return Said(False, error["message"], {error["reason"]})
        assert not answer["problems"]
        text = "\n".join(each["message"] for each in answer["warnings"])
        return Said(True, text, {each["reason"] for each in answer["findings"]})

    async def git(self, text: str) -> Said:
        if not self.revision:
            await self.fabric.follow()
        self.fabric.push("A change", {Path(self.write(text)).name: text})
        state = await self.fabric.poll()
        return Said(state.phase == "Applied", state.message)


@pytest.fixture
async def user(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[User]:
    monkeypatch.setattr("cloudless.ctl.commands.compose.started.wait", lambda *_, **__: None)
    async with following(tmp_path, monkeypatch) as fabric:
        yield User(fabric)
