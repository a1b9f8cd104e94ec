"""Deleting a namespace's manifest, against a real coordinator."""

from __future__ import annotations

from pathlib import Path

from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.ctl import in_thread

SPACE = "apiVersion: v1\nkind: Namespace\nmetadata: {name: team}\n"
WEB = """---
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: web, namespace: team}
spec: {containers: [{name: web, image: nginx}]}
"""
MORE = """---
apiVersion: cloudless.dev/v1
kind: Secret
metadata: {name: db, namespace: team}
stringData: {password: x}
---
apiVersion: cloudless.dev/v1
kind: Service
metadata: {name: web, namespace: team}
spec: {workload: web, ports: [{port: 80}]}
---
apiVersion: cloudless.dev/v1
kind: Policy
metadata: {name: few, namespace: team}
spec: {rules: [{name: few, effect: deny, message: ask us, resources: {maxReplicas: 9}}]}
"""


async def test_namespace_deletion_removes_only_named_resources(tmp_path: Path) -> None:
    async with running_coordinator(tmp_path) as running:

        async def ctl(*arguments: str) -> tuple[int, str, str]:
            done = await in_thread(running.admin_context, *arguments)
            return done.code, done.out, done.err

        space, web, every = (tmp_path / name for name in ("space.yaml", "web.yaml", "every.yaml"))
        space.write_text(SPACE)
        web.write_text(SPACE + WEB)
        every.write_text(SPACE + WEB + MORE)
        code, _, errors = await ctl("apply", "-f", str(every))
        assert code == 0, errors

        code, out, errors = await ctl("delete", "-f", str(space))
        assert (code, out) == (1, "")
        held = ["workload/web", "service/web", "secret/db", "policy/few"]
        assert errors.splitlines() == [
            f"error: namespace/team was not deleted: it still holds {', '.join(held)}",
            f"hint: to delete them: cloudlessctl -n team delete {' '.join(held)}",
        ]
        assert ("team", "web") in running.state.workloads

        code, out, errors = await ctl("delete", "-f", str(web))
        assert (code, out) == (1, "workload/web deleted\n")
        assert "namespace/team was not deleted: it still holds service/web, secret/db, policy/few" in errors
        code, out, errors = await ctl("-n", "team", "delete", *held[1:])
        assert code == 0, errors

        code, out, errors = await ctl("delete", "-f", str(space))
        assert (code, errors) == (0, "namespace/team no longer exists: it is empty\n")
