"""Services in `apply`, `get`, `describe`, `explain` and `delete`, against a real coordinator."""

from __future__ import annotations

import json
from pathlib import Path

from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.ctl import in_thread

EXAMPLE = Path(__file__).parents[2] / "config" / "examples" / "services" / "web.yaml"

OUTSIDE = """
apiVersion: cloudless.dev/v1
kind: Service
metadata: {name: nas}
spec: {backends: [{addresses: [192.168.1.20]}], ports: [{port: 445}]}
"""


async def test_service_lifecycle_through_the_cli(tmp_path: Path) -> None:
    async with running_coordinator(tmp_path) as running:

        async def ctl(*arguments: str, code: int = 0) -> str:
            done = await in_thread(running.admin_context, *arguments)
            assert done.code == code, done
            return done.out or done.err

        assert await ctl("apply", "-f", str(EXAMPLE), "--dry-run=server") == "service/web created (server dry run)\n"
        assert await ctl("apply", "-f", str(EXAMPLE)) == "service/web created\n"
        assert await ctl("apply", "-f", str(EXAMPLE)) == "service/web unchanged\n"
        header, row = (await ctl("get", "svc")).splitlines()
        assert header.split("  ")[0] == "NAME"
        assert row.split()[:4] == ["web", "10.192.0.1", "80/TCP", "0"]
        (shown,) = json.loads(await ctl("get", "service", "web", "-o", "json"))["items"]
        assert shown["status"] == {"virtualIP": "10.192.0.1", "endpoints": []}
        assert "web.default.svc.cloudless" in await ctl("describe", "service/web")
        assert "targetPort" in await ctl("explain", "service.spec.ports")
        (tmp_path / "nas.yaml").write_text(OUTSIDE)
        assert await ctl("apply", "-f", str(tmp_path / "nas.yaml")) == "service/nas created\n"
        described = await ctl("describe", "service/nas")
        assert "192.168.1.20 (1)" in described
        assert ["outside", "-", "192.168.1.20", "445"] in [line.split() for line in described.splitlines()]
        assert "network.service_created" in await ctl("events")
        assert await ctl("delete", "-f", str(EXAMPLE)) == "service/web deleted\n"
        assert "was not found" in await ctl("get", "svc", "web", code=3)
