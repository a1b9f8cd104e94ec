"""A client of the workflow routes over HTTP, for tests with a coordinator in their process."""

from __future__ import annotations

import contextlib
import json
import ssl
import textwrap
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from typing import Any

import aiohttp

from cloudless.identity.credentials import Credentials
from cloudless.testing.coordinator import RunningCoordinator

_TIMEOUT = aiohttp.ClientTimeout(total=120)


def manifest(name: str, spec: str) -> str:
    head = f"apiVersion: cloudless.dev/v1\nkind: Workflow\nmetadata: {{name: {name}}}\nspec:\n"
    return head + textwrap.indent(textwrap.dedent(spec), "  ")


@dataclass(frozen=True, slots=True)
class Answer:
    status: int
    headers: Mapping[str, str]
    text: str

    @property
    def json(self) -> Any:
        return json.loads(self.text)

    @property
    def refusal(self) -> tuple[int, str]:
        return self.status, self.json.get("error", {}).get("reason", "")


class WorkflowApi:
    def __init__(self, session: aiohttp.ClientSession, headers: Mapping[str, str]) -> None:
        self._session, self._headers = session, headers

    async def ask(self, verb: str, path: str, body: Any = None, **headers: str) -> Answer:
        """Text is sent as YAML, bytes as they are, and other values as JSON."""
        sent = {**self._headers, **{name.replace("_", "-"): value for name, value in headers.items()}}
        if isinstance(body, str):
            sent["Content-Type"] = "application/yaml"
        elif body is not None and not isinstance(body, bytes):
            body = json.dumps(body).encode()
        async with self._session.request(verb, path, data=body, headers=sent, timeout=_TIMEOUT) as response:
            return Answer(response.status, response.headers, await response.text())

    async def ok(self, verb: str, path: str, body: Any = None, **headers: str) -> Any:
        answer = await self.ask(verb, path, body, **headers)
        assert answer.status < 300, answer.text
        return answer.json

    async def apply(self, name: str, spec: str, namespace: str = "default") -> Any:
        return (await self.ok("PUT", f"/v1/workflows/{name}?namespace={namespace}", manifest(name, spec)))["workflow"]

    async def start(self, workflow: str, value: Any = None, **fields: Any) -> str:
        """The path of the new run."""
        started = await self.ok("POST", "/v1/executions", {"workflow": workflow, "input": value, **fields})
        return f"/v1/executions/{started['run']['id']}"

    async def run(self, path: str) -> Any:
        return (await self.ok("GET", path))["run"]

    async def states(self, path: str) -> dict[str, str]:
        return {step["id"]: step["state"] for step in (await self.run(path))["steps"]}

    async def task(self, task_type: str, **fields: Any) -> Any:
        """Waits for one."""
        for _ in range(4):
            found = await self.ok(
                "POST", "/v1/tasks:poll", {"type": task_type, "waitMs": 20_000, "leaseMs": 600_000, **fields}
            )
            if found["tasks"]:
                return found["tasks"][0]
        raise AssertionError(f"no task of type {task_type} came")

    async def work(self, task_type: str, output: Any = None) -> Any:
        task = await self.task(task_type)
        await self.ok("POST", "/v1/tasks:complete", {"id": task["id"], "output": output})
        return task


def without_certificate(coordinator: RunningCoordinator) -> ssl.SSLContext:
    return ssl.create_default_context(cadata=coordinator.admin.bundle_pem.decode())


@contextlib.asynccontextmanager
async def workflow_api(
    coordinator: RunningCoordinator, credentials: Credentials | None = None, *, token: str = ""
) -> AsyncIterator[WorkflowApi]:
    """As the admin, unless there are `credentials` or a `token`."""
    tls = without_certificate(coordinator) if token else None
    async with coordinator.http(credentials, tls=tls) as session:
        yield WorkflowApi(session, {"Authorization": f"Bearer {token}"} if token else {})
