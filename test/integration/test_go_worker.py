"""The Go worker library in sdk/go: its own tests, and its example against a real coordinator."""

from __future__ import annotations

import asyncio
import os
import subprocess
from pathlib import Path

import pytest

from cloudless.client import AsyncClient
from cloudless.core.model import Role
from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.missing import require_toolchain

pytestmark = [pytest.mark.xdist_group("go"), pytest.mark.timeout(900)]

ROOT = Path(__file__).parents[2]
WORKFLOW = """
apiVersion: cloudless.dev/v1
kind: Workflow
metadata: {name: pay}
spec:
  steps:
    - name: charge
      worker: {type: charge}
      input: ${{ input }}
      retry: {maxRetries: 1, delay: 1ms}
      catch: [{codes: [Declined], output: declined}]
"""


def go(*arguments: str, **variables: str) -> str:
    require_toolchain("go")
    command = [ROOT / "scripts/go", *arguments]
    done = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def example(tmp_path_factory: pytest.TempPathFactory) -> Path:
    program = tmp_path_factory.mktemp("go") / "example"
    go("build", "-o", str(program), "./example")
    return program


def test_the_go_tests_pass() -> None:
    assert "ok  \tcloudless.dev/sdk/worker" in go("test", "-count=1", "./...")
    formatter = Path(go("env", "GOROOT").strip()) / "bin/gofmt"
    assert subprocess.run([formatter, "-l", ROOT / "sdk/go"], capture_output=True, check=True).stdout == b""


@pytest.mark.parametrize("credential", ["token", "certificate"])
async def test_the_example_completes_jobs(example: Path, tmp_path: Path, unused_tcp_port: int, credential: str) -> None:
    async with (
        running_coordinator(tmp_path, listen__http="127.0.0.1:0") as c,
        AsyncClient.from_context(config_file=c.admin_context, namespace="shop") as client,
    ):
        files = {"CA": c.admin.bundle_pem}
        if credential == "token":
            files["TOKEN"] = (await c.api_token((Role.OPERATOR, "shop"))).encode()
        else:
            user = await c.user("payments", (Role.OPERATOR, "shop"))
            files |= {"CERT": user.chain_pem, "KEY": user.key_pem}
        addresses = f"127.0.0.1:{unused_tcp_port},{c.coordinator.rpc.http_address}"  # the first is down
        variables = {"HTTP": addresses, "TRUST_DOMAIN": c.trust_domain, "NAMESPACE": "shop"}
        for name, data in files.items():
            (tmp_path / name).write_bytes(data)
            variables[f"{name}_FILE"] = str(tmp_path / name)
        await client.apply(WORKFLOW)
        environment = {f"CLOUDLESS_{name}": value for name, value in variables.items()}
        process = await asyncio.create_subprocess_exec(example, env=environment)
        try:
            started = [await client.runs.start("pay", {"amount": amount}) for amount in (5, 5000, 0, "five")]
            paid, declined, failed, invalid = [await client.runs.wait(each.id, check=False) for each in started]
        finally:
            process.terminate()
            status = await process.wait()
        assert (paid.output["charged"], declined.output, status) == (5, "declined", 0)
        steps = [(await client.runs.get(each.id)).steps[0] for each in (failed, invalid)]
        assert [(each.error.code, each.attempt) for each in steps] == [("WorkerError", 2), ("InvalidInput", 1)]


async def test_the_client_deploys_starts_publishes_and_completes(tmp_path: Path, unused_tcp_port: int) -> None:
    async with running_coordinator(tmp_path, listen__http="127.0.0.1:0") as c:
        (tmp_path / "ca").write_bytes(c.admin.bundle_pem)
        variables = {
            "CLOUDLESS_HTTP": f"127.0.0.1:{unused_tcp_port},{c.coordinator.rpc.http_address}",  # the first is down
            "CLOUDLESS_CA_FILE": str(tmp_path / "ca"),
            "CLOUDLESS_TRUST_DOMAIN": c.trust_domain,
            "CLOUDLESS_NAMESPACE": "shop",
            "CLOUDLESS_TOKEN": await c.api_token((Role.OPERATOR, "shop"), (Role.OPERATOR, "other")),
            "CLOUDLESS_TEST_COORDINATOR": "1",
        }
        assert (await asyncio.to_thread(go, "run", "./example/order", **variables)).splitlines() == [
            "workflow order created, version 1",
            "approving: Ship order A-17?",
            'Succeeded: {"approved": true, "paid": 25}',
        ]
        arguments = ("test", "-count=1", "-v", "-run", "TestWithACoordinator", "./worker")
        assert "--- PASS: TestWithACoordinator" in await asyncio.to_thread(go, *arguments, **variables)
