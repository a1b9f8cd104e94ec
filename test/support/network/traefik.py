"""The real Traefik on loopback. It reads labels with its own Docker provider, from a stand-in for Docker's API."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from aiohttp import web

from cloudless.testing.addresses import free_port
from cloudless.testing.missing import missing

_PROGRAM: Final = Path(__file__).resolve().parents[3] / "build/traefik/bin/traefik"


@dataclass(frozen=True)
class Container:
    labels: Mapping[str, str]
    port: int  # the one that it exposes


def _inspected(name: str, container: Container) -> dict[str, Any]:
    return {
        "Id": name,
        "Name": f"/{name}",
        "State": {"Running": True, "Status": "running"},
        "HostConfig": {"NetworkMode": "bridge"},
        "Config": {"Labels": container.labels},
        "NetworkSettings": {"Ports": {f"{container.port}/tcp": []}, "Networks": {"bridge": {"IPAddress": "127.0.0.1"}}},
    }


@contextlib.asynccontextmanager
async def _docker_api(containers: Mapping[str, Container]) -> AsyncIterator[int]:
    async def answer(request: web.BaseRequest) -> web.Response:
        body: object = {"Version": "28.0.0", "ApiVersion": "1.48"}
        if request.path.endswith("/containers/json"):
            body = [{"Id": name} for name in containers]
        elif (name := request.path.split("/")[-2]) in containers:
            body = _inspected(name, containers[name])
        return web.json_response(body, headers={"Api-Version": "1.48"})

    runner = web.ServerRunner(web.Server(answer, access_log=None), shutdown_timeout=1)
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        yield runner.addresses[0][1]
    finally:
        await runner.cleanup()


@contextlib.asynccontextmanager
async def running_traefik(
    directory: Path, containers: Mapping[str, Container], *flags: str
) -> AsyncIterator[dict[str, int]]:
    """Yields its port for each scheme, before it has read the labels."""
    if not _PROGRAM.exists():
        missing("Traefik is not installed; run scripts/setup --dev --system")
    ports = {"http": free_port(), "https": free_port()}
    async with _docker_api(containers) as api:
        process = await asyncio.create_subprocess_exec(
            _PROGRAM,
            "--global.checkNewVersion=false",
            "--global.sendAnonymousUsage=false",
            f"--entryPoints.web.address=127.0.0.1:{ports['http']}",
            f"--entryPoints.websecure.address=127.0.0.1:{ports['https']}",
            f"--providers.docker.endpoint=tcp://127.0.0.1:{api}",
            "--providers.docker.watch=false",
            "--serversTransport.insecureSkipVerify=true",
            *flags,
            cwd=directory,
            env={"HOME": str(directory)},
        )
        try:
            yield ports
        finally:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.wait()
