"""A channel against the real ntfy server, with its access control on."""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from cloudless.api.v1 import notification_pb2 as pb
from cloudless.client import AsyncClient
from cloudless.errors import FailedPrecondition
from cloudless.testing.addresses import free_port
from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.missing import missing
from cloudless.testing.waiting import eventually

UNPACKED = Path(__file__).parents[2] / "build/ntfy/bin"


@pytest.fixture
def port(tmp_path: Path) -> Iterator[int]:
    program = shutil.which("ntfy", path=f"{UNPACKED}:{os.environ['PATH']}") or missing("needs ntfy; run scripts/setup")
    number, config = free_port(), tmp_path / "ntfy.yml"
    config.write_text(
        f"listen-http: 127.0.0.1:{number}\nauth-file: {tmp_path}/users.db\nauth-default-access: deny-all\n"
    )
    (tmp_path / "users.db").touch()
    add_user = [program, "user", "--config", config, "add", "--role=admin", "bot"]
    subprocess.run(add_user, env={"NTFY_PASSWORD": "hunter22"}, check=True, capture_output=True)
    with subprocess.Popen([program, "serve", "--config", config], env={}) as server:
        try:
            yield number
        finally:
            server.kill()


async def test_ntfy_stores_the_message_as_plain_text_and_refuses_a_wrong_password(tmp_path: Path, port: int) -> None:
    def listens() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    await eventually(listens, what="ntfy")
    async with (
        running_coordinator(tmp_path / "coordinator") as coordinator,
        AsyncClient.from_context(config_file=coordinator.admin_context) as client,
        httpx.AsyncClient(auth=("bot", "hunter22"), trust_env=False, timeout=60) as phone,
    ):

        async def send_as(password: str) -> None:
            put = pb.PutNotificationChannelRequest(name="phone", url=f"ntfy://bot:{password}@127.0.0.1:{port}/fabric")
            await client.call(put, pb.PutNotificationChannelResponse)
            await client.call(pb.TestNotificationChannelRequest(name="phone"), pb.TestNotificationChannelResponse)

        with pytest.raises(FailedPrecondition, match="status 401: the credentials are wrong"):
            await send_as("wrong")
        await send_as("hunter22")
        message = (await phone.get(f"http://127.0.0.1:{port}/fabric/json?poll=1")).json()
    assert (message["title"], "user/admin" in message["message"]) == ("Test of channel phone", True)
    assert not {"content_type", "attachment", "icon"} & set(message)
