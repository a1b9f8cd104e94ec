"""Secrets on real coordinators: any of them encrypts and decrypts, and no output or file contains a value."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import os
import sys
from pathlib import Path
from typing import Any

from cloudless.api.v1 import secret_pb2, secret_pb2_grpc, session_pb2, session_pb2_grpc
from cloudless.core.model import Role
from cloudless.core.secret import REGISTRY
from cloudless.testing import fork_server, leaks
from cloudless.testing.coordinator import failure_of, running_coordinator, running_coordinators

PASSWORD = "correct-horse-battery"
MANIFEST = f"""
apiVersion: cloudless.dev/v1
kind: Secret
metadata: {{name: regcred}}
type: {REGISTRY}
stringData: {{server: ghcr.io, username: bot, password: {PASSWORD}}}
---
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: web}}
spec: {{imagePullSecrets: [{{name: regcred}}], containers: [{{name: main, image: 'ghcr.io/team/web:1'}}]}}
"""


def holding(directory: Path) -> list[Path]:
    """The files that have the password."""
    shown = [PASSWORD.encode(), base64.b64encode(PASSWORD.encode()), base64.b64encode(f"bot:{PASSWORD}".encode())]
    return [path for text in shown for path in leaks.holding(text, directory)]


def put(password: str = PASSWORD, **fields: Any) -> Any:
    request = secret_pb2.PutSecretRequest(type=REGISTRY, **fields)
    request.metadata.name = "regcred"
    for key, value in {"server": "ghcr.io", "username": "bot", "password": password}.items():
        request.data[key] = value.encode()
    return request


async def test_any_coordinator_decrypts_a_secret_that_another_encrypted(tmp_path: Path) -> None:
    async with running_coordinators(tmp_path, 3) as cluster, contextlib.AsyncExitStack() as stack:
        leader = await cluster.leader()
        members = [cluster.members[name] for name in sorted(cluster.members)]
        first, second, third = [
            secret_pb2_grpc.SecretServiceStub(await stack.enter_async_context(each.channel(leader.admin)))
            for each in members
        ]
        assert (await first.PutSecret(put())).changed == "created"
        assert (await second.PutSecret(put())).changed == "unchanged"
        assert (await third.RotateMasterKey(secret_pb2.RotateMasterKeyRequest())).master_key == 1
        assert (await first.PutSecret(put(dry_run=True))).changed in ("unchanged", "updated")  # it may lag behind
        assert (await first.PutSecret(put())).changed == "unchanged"
        # Each concurrent write creates its own version, and the last one wins.
        answers = await asyncio.gather(
            *(stub.PutSecret(put(f"{PASSWORD}-{n}")) for n, stub in enumerate((first, second, third)))
        )
        assert [answer.changed for answer in answers] == ["updated"] * 3
        found = (await second.GetSecret(secret_pb2.GetSecretRequest(name="regcred"))).secret
        assert found.version == 4
        assert (found.entries[0].key, found.entries[0].size_bytes) == ("password", len(PASSWORD) + 2)

        node = await stack.enter_async_context(members[1].channel(await leader.node("n1")))
        asked = session_pb2.GetPullCredentialsRequest(namespace="default", secrets=["regcred"])
        refused = await failure_of(session_pb2_grpc.SessionServiceStub(node).GetPullCredentials(asked))
        assert refused.reason == "SecretNotAssigned"
        viewer = await stack.enter_async_context(leader.channel(await leader.user("vic", (Role.VIEWER, "*"))))
        seen = await failure_of(
            secret_pb2_grpc.SecretServiceStub(viewer).GetSecret(secret_pb2.GetSecretRequest(name="regcred"))
        )
        assert seen.reason == "RoleRequired"
        for member in members:
            member.state.validate()
        assert holding(tmp_path) == []


async def test_secret_cli_commands(tmp_path: Path) -> None:
    async with running_coordinator(tmp_path) as running:

        async def ctl(*arguments: str, stdin: str = "", code: int = 0) -> str:
            done = await asyncio.to_thread(
                fork_server.run,
                [str(Path(sys.executable).parent / "cloudlessctl"), *arguments],
                stdin.encode(),
                stderr=asyncio.subprocess.STDOUT,
                env={**os.environ, "CLOUDLESS_CONFIG": str(running.admin_context), "COLUMNS": "200", "NO_COLOR": "1"},
            )
            out = done.stdout
            assert done.returncode == code, out.decode()
            assert PASSWORD not in out.decode()
            return out.decode()

        given = ("secret", "create", "registry", "regcred", "--server", "ghcr.io", "--username", "bot")
        assert "--password-stdin" in await ctl(*given, code=2)
        assert await ctl(*given, "--password-stdin", stdin=f"{PASSWORD}\n") == "secret/regcred created\n"
        applied = await ctl("apply", "-f", "-", stdin=MANIFEST)
        assert applied.splitlines() == ["secret/regcred unchanged", "workload/web created"]
        await ctl("apply", "-f", "-", "--dry-run", "-o", "yaml", stdin=MANIFEST)
        assert "secret/regcred configured (server dry run)" in await ctl(
            "apply", "-f", "-", "--dry-run=server", stdin=MANIFEST.replace("username: bot", "username: eve")
        )
        listed = (await ctl("get", "secrets")).splitlines()
        assert listed[0].split() == ["NAME", "TYPE", "KEYS", "VERSION", "AGE"]
        assert listed[1].split()[:4] == ["regcred", REGISTRY, "3", "1"]
        described = await ctl("describe", "secret", "regcred")
        assert f"{len(PASSWORD)} bytes" in described
        as_yaml = await ctl("get", "secret", "regcred", "-o", "yaml")
        assert "there is no data" in await ctl("apply", "-f", "-", stdin=as_yaml, code=2)
        assert await ctl("secret", "rotate-master-key") == "master key 1 protects 1 secrets\n"
        events = await ctl("events", "--type", "security.secret_created")
        assert "secret/default/regcred" in events
        assert "secret/regcred" in await ctl("delete", "secret", "regcred")
        assert "was not found" in await ctl("describe", "secret", "regcred", code=3)
    assert holding(tmp_path) == []
