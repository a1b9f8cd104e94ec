"""`Backend.write` and `staging.transact` pass a command to the planner. Nothing else may write a user's resource."""

import ast
from pathlib import Path

import pytest

from cloudless import coordinator

ROOT = Path(coordinator.__file__).parent
BELOW_THE_API = ("store/", "raft/")
# The modules that propose to the store themselves, and in how many places. Before you add one, use `Backend.write`.
DIRECT = {
    "the planned path itself": {"rpc/backend.py": 3, "rpc/staging.py": 3},
    "controllers: the fabric's own workloads and certificates, and the counts and digests that settings ask for": {
        "apps/git/controller.py": 1,
        "apps/updates/trial_loop.py": 2,
        "controllers/runner.py": 1,
        "network/ingress/issuance/controller.py": 2,
        "workflows/batches/controller.py": 3,
        "workflows/builtin/controller.py": 3,
        "workflows/jobs/controller.py": 4,
        "workloads/autoscalers/controller.py": 2,
        "workloads/platform_checks.py": 1,
        "workloads/sleep/controller.py": 1,
    },
    "no resource that an app can own: nodes, reports, events, keys, runs and objects": {
        "access/audit/checkpoints.py": 1,
        "access/audit/recorder.py": 1,
        "access/secrets/key_api.py": 3,
        "access/secrets/key_controller.py": 2,
        "access/secrets/token_api.py": 1,
        "apps/git/api.py": 1,
        "apps/offsite/copying.py": 1,
        "apps/offsite/read_back.py": 1,
        "apps/offsite/saving.py": 1,
        "apps/restore_points/recording.py": 1,
        "backup/fence.py": 1,
        "backup/restore.py": 2,
        "backup/schedule.py": 1,
        "bootstrap.py": 3,
        "cluster/ca_rotation.py": 1,
        "cluster/member_certificates.py": 2,
        "cluster/move.py": 1,
        "cluster/old_schema.py": 2,
        "cluster/readiness.py": 1,
        "cluster/rejected_peers.py": 1,
        "network/certificates/serving.py": 1,
        "network/devices/feed.py": 1,
        "network/ingress/feed.py": 1,
        "notifications/alerts/controller.py": 4,
        "notifications/channels/heartbeat.py": 1,
        "people/accounts/last_use.py": 1,
        "recovery/keys/first_key.py": 1,
        "releases/upgrades/controller.py": 1,
        "releases/upgrades/own_machine.py": 1,
        "rpc/services/workload/admission.py": 1,
        "rpc/services/enrollment.py": 5,
        "rpc/services/image/images.py": 1,
        "rpc/services/reissue.py": 3,
        "rpc/services/sessions.py": 1,
        "sessions/failure_detector.py": 1,
        "sessions/generations.py": 1,
        "sessions/hub.py": 1,
        "sessions/reliability.py": 1,
        "sessions/status_recorder.py": 9,
        "sessions/wake_requests.py": 1,
        "storage/holders/sessions.py": 2,
        "storage/objects/cleanup.py": 1,
        "storage/objects/committer.py": 1,
        "storage/objects/expiry.py": 2,
        "storage/repair/controller.py": 1,
        "storage/repair/holder_calls.py": 1,
        "volumes/snapshots/keeper_loop.py": 1,
        "volumes/snapshots/external/password_loop.py": 1,
        "workflows/api/retention.py": 1,
        "workflows/runs/committer.py": 1,
    },
}


def bypasses(source):
    """Proposals, and backends that claim to have been planned."""
    nodes = list(ast.walk(ast.parse(source)))
    proposals = [each for each in nodes if isinstance(each, ast.Attribute) and each.attr == "propose"]
    return len(proposals) + sum(isinstance(each, ast.keyword) and each.arg == "staged" for each in nodes)


def test_no_new_write_bypasses_the_planner():
    sources = {path.relative_to(ROOT).as_posix(): path.read_text() for path in ROOT.rglob("*.py")}
    suspects = (name for name, text in sources.items() if "propose" in text or "staged" in text)
    found = {name: bypasses(sources[name]) for name in suspects if not name.startswith(BELOW_THE_API)}
    allowed = {name: count for group in DIRECT.values() for name, count in group.items()}
    assert {name: count for name, count in found.items() if count} == allowed


@pytest.mark.parametrize(
    ("line", "count"),
    [
        ("await self._backend.write(command)", 0),
        ("await self._backend.store.propose(command, actor='a')", 1),
        ("write = partial(self._store.propose, actor='a')", 1),
        ("await replace(self._backend, staged=Intent).write(command)", 1),
    ],
)
def test_a_handler_that_bypasses_it_is_noticed(line, count):
    assert bypasses(f"async def PutNote(self, request, context):\n    {line}") == count
