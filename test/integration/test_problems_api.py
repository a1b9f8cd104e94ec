"""`get problems` against a real coordinator."""

from pathlib import Path

from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.ctl import in_thread

LEFT_BEHIND = """\
apiVersion: cloudless.dev/v1
kind: Service
metadata: {name: web}
spec: {workload: web, ports: [{port: 80}]}
---
apiVersion: cloudless.dev/v1
kind: Autoscaler
metadata: {name: web}
spec: {workload: web, minReplicas: 1, maxReplicas: 2}
"""


async def test_a_service_and_an_autoscaler_without_their_workload_are_problems(tmp_path: Path) -> None:
    async with running_coordinator(tmp_path) as coordinator:
        applied = await in_thread(coordinator.admin_context, "apply", "-f", "-", stdin=LEFT_BEHIND)
        assert applied.code == 0, applied.err
        listed = await in_thread(coordinator.admin_context, "get", "problems")
    missing = [line.split()[1] for line in listed.out.splitlines() if "WorkloadMissing" in line]
    assert missing == ["service/web", "autoscaler/web"], listed
