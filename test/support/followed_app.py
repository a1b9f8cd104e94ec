"""A coordinator in this process, and a git server for its app `shop`. The node runs nothing: a test polls in place of
the follower, with the token of its replica."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from cloudless.api.v1 import app_follower_pb2 as pb
from cloudless.api.v1 import auth_pb2, auth_pb2_grpc
from cloudless.coordinator.apps.git import controller, plan
from cloudless.coordinator.core.commands import ReportNode
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.core.model import DeviceInfo, Feature, NodeState, RuntimeInfo
from cloudless.core.spec import ResourceAmounts
from cloudless.git_follower import deploy, follower, names
from cloudless.git_follower.api import Api
from cloudless.resources.app.model import App
from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.ctl import in_thread
from cloudless.testing.network import git_servers
from cloudless.testing.waiting import eventually


class Fabric:
    def __init__(self, c: Any, directory: Path, repository: git_servers.Repository, url: str) -> None:
        self.c, self.directory, self.repository, self.url, self.push = c, directory, repository, url, repository.push
        self.node: Any = None
        self.poller: follower.Poller | None = None

    @property
    def app(self) -> Any:
        return self.c.state.table(App)["default", "shop"]

    def images(self) -> dict[str, str]:
        records = (each for each in self.c.state.workloads.values() if not each.deleting and not plan.is_managed(each))
        return {each.metadata.name: each.spec.containers[0].image for each in records}

    async def ctl(self, *arguments: str, code: int = 0) -> str:
        done = await in_thread(self.c.admin_context, *arguments)
        assert done.code == code, done
        return done.out + done.err

    async def add_node(self) -> None:
        self.node = await self.c.node("n1")
        device = DeviceInfo(
            arch="amd64",
            capacity=ResourceAmounts(cpu_millis=500, memory_bytes=2**30),
            runtimes=(RuntimeInfo("containerd", available=True),),
            features=tuple(Feature(name, True) for name in ("seccomp", "containerd.volumes", names.FEATURE)),
            spec_schema=SCHEMA,
        )
        await self.c.store.propose(ReportNode("n1", NodeState.READY, device=device), actor="test")

    async def follow(self, *flags: str, url: str = "") -> str:
        return await self.ctl("app", "follow", "shop", url or self.url, "--no-wait", *flags)

    async def work(self, workload: str = names.NAME) -> list[Any]:
        if self.node is None:
            await self.add_node()

        def placed() -> Any:
            return next((each for each in self.c.state.replicas_of("default", workload) if each.node_id), None)

        request = auth_pb2.IssueReplicaTokenRequest(replica_id=(await eventually(placed, what="a replica")).id)
        async with self.c.channel(self.node) as channel:
            stub = auth_pb2_grpc.ReplicaTokenServiceStub(channel)  # type: ignore[no-untyped-call]
            token = (await stub.IssueReplicaToken(request)).bearer_token
        (self.directory / "replica-token").write_text(token)
        return list((await asyncio.to_thread(Api().call, "WaitForGitWork", pb.WaitForGitWorkRequest())).work)

    async def poll(self) -> Any:
        """Returns the app's git state."""
        (work,) = await self.work()
        deploying = partial(deploy.deploy, Api(), directory=self.directory / "commit")
        self.poller = self.poller or follower.Poller(Api(), work, deploying)
        await asyncio.to_thread(self.poller.poll, work)
        return self.app.git

    async def deploy(self, text: str, **files: Any) -> Any:
        self.push("A change", {"compose.yaml": text, **files})
        return await self.poll()


@asynccontextmanager
async def following(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Fabric]:
    monkeypatch.setattr(controller, "PERIOD_S", 0.02)
    repository = git_servers.Repository(tmp_path / "repository")
    settings: dict[str, Any] = {"listen__http": "127.0.0.1:0", "session__heartbeat_interval_ms": 600_000}
    async with running_coordinator(tmp_path, **settings) as c:
        (tmp_path / "ca").write_bytes(c.admin.bundle_pem)
        variables = {"API": c.api_address, "TRUST_DOMAIN": c.trust_domain}
        for name, value in (variables | {"TOKEN_FILE": tmp_path / "replica-token", "CA_FILE": tmp_path / "ca"}).items():
            monkeypatch.setenv(f"CLOUDLESS_{name}", str(value))
        with git_servers.git_daemon(repository) as url:
            yield Fabric(c, tmp_path, repository, url)
