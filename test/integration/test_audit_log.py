"""The audit log of real coordinators: what is recorded, who may read it, and what `audit verify` finds."""

from __future__ import annotations

import asyncio
import hashlib
import json
import sqlite3
from collections.abc import AsyncIterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from cloudless.aio.clock import SystemClock
from cloudless.api.v1 import audit_pb2, audit_pb2_grpc, control_pb2, control_pb2_grpc, secret_pb2, secret_pb2_grpc
from cloudless.coordinator.access.audit import aggregation, recorder
from cloudless.coordinator.access.core.audit import RecordAudit
from cloudless.core.access.audit import AuditRecord
from cloudless.core.model import Role
from cloudless.core.secret import OPAQUE
from cloudless.errors import CloudlessError, DiskFull
from cloudless.identity.channel import REQUEST_ID_METADATA
from cloudless.identity.credentials import Credentials
from cloudless.testing.coordinator import (
    RunningCoordinator,
    failure_of,
    running_coordinator,
    running_coordinators,
)
from cloudless.testing.ctl import in_thread
from cloudless.testing.waiting import eventually

CANARY = "canary-7f3a9c"
DAY_MS = 86_400_000
HASHED = (
    "sequence timeMs actor tokenId action namespace resource source coordinator outcome reason detail requestId count"
)


class Ahead(SystemClock):
    by_ms = 0

    def monotonic_ms(self) -> int:
        return super().monotonic_ms() + self.by_ms


@pytest.fixture(autouse=True)
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(recorder, "COMMIT_WAIT_S", 15.0)


@pytest.fixture
async def c(tmp_path: Path) -> AsyncIterator[RunningCoordinator]:
    async with running_coordinator(tmp_path, clock=Ahead(), listen__http="127.0.0.1:0") as running:
        yield running


async def records(c: RunningCoordinator, by: Credentials | None = None, **fields: Any) -> list[Any]:
    """Oldest first."""
    request = audit_pb2.ListAuditRecordsRequest(**{"all_namespaces": True, "page_size": 1000, **fields})
    await c.coordinator.rpc._backend.audit_recorder.commit(counts=True)
    async with c.channel(by) as channel:
        return list((await audit_pb2_grpc.AuditServiceStub(channel).ListAuditRecords(request)).records)[::-1]


def brief(found: list[Any]) -> list[tuple[str, ...]]:
    return [(r.actor, r.action, r.namespace, r.resource, r.outcome, r.reason) for r in found]


async def scale(c: RunningCoordinator, by: Credentials | None, name: str, request_id: str = "") -> Any:
    async with c.channel(by) as channel:
        return await control_pb2_grpc.WorkloadServiceStub(channel).ScaleWorkload(
            control_pb2.ScaleWorkloadRequest(name=name, replicas=2),
            metadata=((REQUEST_ID_METADATA, request_id),) if request_id else (),
        )


async def secret_token(c: RunningCoordinator, **fields: Any) -> Any:
    async with c.channel() as channel:
        stub = secret_pb2_grpc.SecretServiceStub(channel)
        put = secret_pb2.PutSecretRequest(
            metadata={"name": "db"}, type=OPAQUE, data={"password": CANARY.encode()}, audiences=["a"]
        )
        await stub.PutSecret(put)
        return await stub.GenerateAccessToken(secret_pb2.GenerateAccessTokenRequest(name="db", audience="a", **fields))


async def read_secret(c: RunningCoordinator, token: str, **fields: Any) -> Any:
    async with c.channel(c.bearer(token)) as channel:
        request = secret_pb2.GetSecretValueRequest(name="db", key="password", **fields)
        return await secret_pb2_grpc.SecretServiceStub(channel).GetSecretValue(request)


def database(c: RunningCoordinator) -> closing[sqlite3.Connection]:
    return closing(sqlite3.connect(c.store.tables.file.path, isolation_level=None, timeout=60))


async def fill(c: RunningCoordinator, count: int, *, age_ms: int = 0) -> None:
    time_ms = c.store.now_ms() - age_ms
    made = (AuditRecord(time_ms=time_ms, actor=f"user/u{n}", action="Exec", outcome="ok") for n in range(count))
    await c.store.propose(RecordAudit(tuple(made)), actor="system/test")


async def verified(context: Path, *arguments: str) -> tuple[dict[str, Any], set[str]]:
    outcome = await in_thread(context, "audit", "verify", "-o", "json", *arguments)
    report = json.loads(outcome.out)
    assert outcome.code == (0 if report["intact"] else 1)
    return report, {problem["reason"] for problem in report["problems"]}


async def test_a_write_is_recorded_once_in_its_own_entry_and_so_are_refusals(c: RunningCoordinator) -> None:
    await c.put_workload("web")
    token = await c.api_token((Role.OPERATOR, "default"))
    before = c.state.audit_sequence
    for _ in range(3):
        await scale(c, c.bearer(token), "web", "once")
        assert c.state.audit_sequence == before + 1
    await failure_of(scale(c, c.bearer(token), "nothing"))
    await failure_of(scale(c, c.bearer(token), token))
    async with c.channel() as channel:
        stub = control_pb2_grpc.WorkloadServiceStub(channel)
        await failure_of(stub.CreateWorkload(control_pb2.CreateWorkloadRequest(metadata={"name": "empty"})))
        await stub.ListWorkloads(control_pb2.ListWorkloadsRequest())
        spec = {"containers": [{"name": "main", "image": "web:1"}]}
        wanted = [{"metadata": {"name": name, "namespace": name}, "spec": spec} for name in "ab"]
        wanted.append({"metadata": {"name": "root"}, "spec": spec | {"security_context": {"privileged": True}}})
        await stub.ApplyWorkloads(control_pb2.ApplyWorkloadsRequest(workloads=wanted, dry_run=True))
        await stub.ApplyWorkloads(control_pb2.ApplyWorkloadsRequest(workloads=wanted))

    found = (await records(c))[before:]
    assert sorted(each[1:5] for each in brief(found)) == [
        ("ApplyWorkloads", "a", "workload/a", "ok"),
        ("ApplyWorkloads", "b", "workload/b", "ok"),
        ("ApplyWorkloads", "default", "workload/root", "denied"),
        ("CreateWorkload", "default", "workload/empty", "refused"),
        ("ScaleWorkload", "default", "workload/(invalid)", "refused"),
        ("ScaleWorkload", "default", "workload/nothing", "refused"),
        ("ScaleWorkload", "default", "workload/web", "ok"),
    ]
    first = found[0]
    assert (first.token_id, first.source, first.coordinator) == (token.split("_")[1], "127.0.0.1", "c1")
    assert (first.request_id, first.detail, first.count) == ("once", "replicas=2", 1)
    assert "admin" in first.actor


async def test_denials_are_recorded_on_grpc_http_and_the_enrollment_port(c: RunningCoordinator) -> None:
    viewer, gone = await c.user("vera", (Role.VIEWER, "default")), await c.user("gone", (Role.VIEWER, "default"))
    jwt = await c.token(node_pattern="other")
    async with c.channel() as channel:
        await control_pb2_grpc.UserServiceStub(channel).RevokeUser(control_pb2.RevokeUserRequest(name="gone"))
    await failure_of(scale(c, viewer, "web"))
    await failure_of(scale(c, gone, "web"))
    await failure_of(scale(c, c.bearer(f"clt_{CANARY}"), "web"))
    async with c.http(viewer) as client:
        assert (await client.get("/v1/workloads/web?namespace=shop")).status == 403
        assert (await client.get("/v1/nodes", headers={"Origin": "https://example.org"})).status == 403
    with pytest.raises(CloudlessError):
        await c.node("pi", jwt=jwt)

    denied = await records(c, outcome="denied")
    assert [each[:4] for each in brief(denied)] == [
        ("user/vera", "ScaleWorkload", "default", "workload/web"),
        ("user/gone", "ScaleWorkload", "default", "workload/web"),
        ("anonymous", "ScaleWorkload", "default", "workload/web"),
        ("user/vera", "GetWorkload", "shop", "workload/web"),
        ("user/vera", "Unknown", "", ""),
        ("anonymous", "Enroll", "", "node/pi"),
    ]
    assert [denied[n].reason for n in (0, 1, 4)] == ["RoleRequired", "UserRevoked", "WebPage"]
    assert denied[-1].token_id in c.state.tokens
    assert CANARY not in str(denied)


async def test_sensitive_streams_are_recorded_without_their_arguments(c: RunningCoordinator) -> None:
    start = control_pb2.ExecRequest(start={"replica_id": "web-1", "command": ["mysql", f"-p{CANARY}"]})
    for caller in (None, await c.user("vera", (Role.VIEWER, "default"))):
        async with c.channel(caller) as channel:
            await failure_of(control_pb2_grpc.WorkloadServiceStub(channel).Exec(iter([start])).read())
    async with c.channel() as channel:
        async for _ in control_pb2_grpc.ClusterServiceStub(channel).Backup(control_pb2.BackupRequest(format_max=2)):
            pass
    found = await records(c, action="Exec")
    assert [(r.resource, r.outcome) for r in found] == [("replica/web-1", o) for o in ("started", "refused", "denied")]
    assert CANARY not in str(found)
    assert [r.outcome for r in await records(c, action="Backup")] == ["started"]


async def test_reads_of_a_secret_are_counted_and_no_value_or_token_is_stored(c: RunningCoordinator) -> None:
    free, once = await secret_token(c), await secret_token(c, max_uses=1)
    for _ in range(5):
        await read_secret(c, free.token)
    await read_secret(c, once.token)
    await failure_of(read_secret(c, once.token))
    await failure_of(read_secret(c, free.token, audience="other"))
    await records(c)

    async with c.channel() as channel:
        request = audit_pb2.GetSecretAuditLogRequest(name="db")
        found = (await secret_pb2_grpc.SecretServiceStub(channel).GetSecretAuditLog(request)).records
    counts: dict[tuple[str, str], int] = {}
    for r in found:
        if r.action == "GetSecretValue":
            counts[r.token_id, r.outcome] = counts.get((r.token_id, r.outcome), 0) + r.count
    one, other = free.record.id, once.record.id
    assert counts == {(one, "ok"): 5, (one, "denied"): 1, (other, "ok"): 1, (other, "denied"): 1}
    assert {r.action for r in found} == {"PutSecret", "GenerateAccessToken", "GetSecretValue"}
    exported = (await in_thread(c.admin_context, "audit", "export")).out
    assert one in exported
    assert not [text for text in (CANARY, free.token, once.token) if text in exported]


async def test_values_are_withheld_while_records_cannot_be_written(
    c: RunningCoordinator, monkeypatch: pytest.MonkeyPatch
) -> None:
    token = (await secret_token(c)).token

    async def full(*_: Any, **__: Any) -> None:
        raise DiskFull("no space")

    with monkeypatch.context() as patch:
        patch.setattr(c.store, "propose", full)
        patch.setattr(recorder, "QUEUE_MAX", 4)
        await read_secret(c, token)
        c.coordinator.clock.by_ms += recorder.STALLED_MS + 1  # type: ignore[attr-defined]
        assert (await failure_of(read_secret(c, token))).reason == "AuditUnavailable"
        for number in range(5):
            await failure_of(scale(c, c.bearer(), f"w{number}"))
    assert [r.outcome for r in await records(c, action="GetSecretValue")][:2] == ["ok", "failed"]
    assert sum(r.count for r in await records(c, action="Dropped")) >= 3
    assert (await read_secret(c, token)).data["password"] == CANARY.encode()


async def test_many_denials_add_few_records_and_do_not_hide_those_of_a_user(c: RunningCoordinator) -> None:
    viewer, calls = await c.user("vera", (Role.VIEWER, "default")), 2 * aggregation.CLIENT_BURST
    async with c.channel(c.bearer()) as channel:
        stub = control_pb2_grpc.WorkloadServiceStub(channel)
        for number in range(calls):
            await failure_of(stub.GetWorkload(control_pb2.GetWorkloadRequest(name=f"w{number}")))
    await failure_of(scale(c, viewer, "web"))
    anonymous = await records(c, actor="anonymous")
    assert sum(r.count for r in anonymous) == calls
    assert len(anonymous) < aggregation.CLIENT_BURST + 10
    assert len(await records(c, actor="user/vera")) == 1


async def test_list_filters_pages_and_shows_a_namespace_admin_only_their_namespace(c: RunningCoordinator) -> None:
    for name, namespace in (("web", "shop"), ("web-2", "shop"), ("web", "lab")):
        await c.put_workload(name, namespace=namespace)
    admin = await c.user("ada", (Role.ADMIN, "shop"), (Role.OPERATOR, "lab"))
    assert [r.resource for r in await records(c, admin)] == ["workload/web", "workload/web-2"]
    assert (await failure_of(records(c, admin, all_namespaces=False, namespace="lab"))).reason == "RoleRequired"
    assert (await failure_of(records(c, page_token="x"))).reason == "BadPageToken"

    async def listed(*arguments: str) -> list[int]:
        outcome = await in_thread(c.admin_context, "audit", "list", "-o", "json", *arguments)
        return [item["sequence"] for item in json.loads(outcome.out)["items"]]

    assert await listed("--resource", "workload/web", "--since", "1h") == [1, 3]
    assert await listed("--resource", "workload", "-n", "shop") == [1, 2]
    assert await listed("--limit", "2", "--before", "4") == [2, 3]
    assert await listed("--until", "2020-01-01") == []
    table = await in_thread(c.admin_context, "audit", "list", "--limit", "1", "--action", "CreateWorkload")
    assert table.out.splitlines()[1].split()[2:7] == ["user/admin", "CreateWorkload", "lab", "workload/web", "ok"]
    assert "--before 3" in table.err


def rehashed(rows: list[list[Any]]) -> list[list[Any]]:
    """As docs/audit.md specifies, without the product's code. Also numbers the rows again."""
    previous = ""
    for number, row in enumerate(rows, 1):
        row[0] = number
        row[-1] = previous = hashlib.sha256("\n".join(map(str, [previous, *row[:-1]])).encode()).hexdigest()
    return rows


def tampered(rows: list[list[Any]], how: str) -> list[list[Any]]:
    rows = [list(row) for row in rows]
    if how.startswith("changed"):
        rows[3][2] = "user/innocent"
    elif how.startswith("swapped"):
        rows[3][1:], rows[4][1:] = rows[4][1:], rows[3][1:]
    else:
        del rows[{"first": slice(2), "middle": slice(3, 4), "last": slice(-2, None)}[how.split()[0]]]
    return rehashed(rows) if how.endswith("rehashed") else rows


TAMPERING = {
    "changed": "Changed",
    "swapped": "Changed",
    "first removed": "Missing",
    "middle removed": "Missing",
    "last removed": "Missing",
    "changed, rehashed": "Rewritten",
    "swapped, rehashed": "Rewritten",
    "first removed, rehashed": "Missing",
    "middle removed, rehashed": "Missing",
}


async def test_verify_finds_tampering_with_an_export_without_a_fabric(c: RunningCoordinator, tmp_path: Path) -> None:
    await fill(c, 9)
    lines = [json.loads(line) for line in (await in_thread(c.admin_context, "audit", "export")).out.splitlines()]
    header, checkpoint, keys = lines[0], lines[1], [*HASHED.split(), "hash"]
    rows = [[line[key] for key in keys] for line in lines[2:]]
    file, bundle = tmp_path / "audit.jsonl", tmp_path / "ca.pem"
    bundle.write_bytes(c.admin.bundle_pem)

    async def problems(rows: list[list[Any]], *arguments: str, head: Any = (header, checkpoint)) -> set[str]:
        items = [*head, *({"type": "record", **dict(zip(keys, row, strict=True))} for row in rows)]
        file.write_text("".join(json.dumps(item) + "\n" for item in items))
        return (await verified(tmp_path / "no-context", "--file", str(file), "--ca-file", str(bundle), *arguments))[1]

    assert rehashed([list(row) for row in rows]) == rows
    assert await problems(rows, "--anchor", f"4:{rows[3][-1]}") == set()
    assert await problems(rows, "--anchor", f"4:{rows[2][-1]}") == {"AnchorMismatch"}
    assert await problems(rows, "--anchor", f"99:{rows[2][-1]}") == {"AnchorMismatch"}
    for how, reason in TAMPERING.items():
        assert reason in await problems(tampered(rows, how)), how
    assert "OutOfOrder" in await problems([*rows[:3], rows[4], rows[3], *rows[5:]])
    assert await problems(rehashed([list(row) for row in (*rows, rows[0])])) == {"Unsigned"}
    assert await problems(rows, head=[header]) == {"Unsigned"}
    later_start = checkpoint | {"firstSequence": 3, "previousHash": rows[1][-1]}
    assert "BadCheckpoint" in await problems(rows[2:], head=[header, later_start])
    earlier_end = checkpoint | {"sequence": 8, "hash": rows[7][-1]}
    assert "BadCheckpoint" in await problems(rows[:8], head=[header, earlier_end])
    async with running_coordinator(tmp_path / "other") as other:
        bundle.write_bytes(other.admin.bundle_pem)
    assert await problems(rows) == {"Unsigned"}


@pytest.mark.parametrize("how", TAMPERING)
async def test_verify_finds_tampering_with_the_sqlite_file(c: RunningCoordinator, how: str) -> None:
    await fill(c, 9)
    assert (await verified(c.admin_context))[1] == set()
    with database(c) as connection:
        rows = tampered(connection.execute("SELECT * FROM audit").fetchall(), how)
        connection.execute("DELETE FROM audit")
        connection.execute("DELETE FROM audit_checkpoints")
        connection.executemany(f"INSERT INTO audit VALUES ({','.join('?' * 15)})", rows)
    assert TAMPERING[how] in (await verified(c.admin_context))[1]


async def test_altered_records_are_not_signed_and_only_then_can_the_log_be_reset(c: RunningCoordinator) -> None:
    await fill(c, 3)
    assert "can still sign" in (await in_thread(c.admin_context, "audit", "reset", "--yes")).err
    await fill(c, 3)
    await records(c)
    with database(c) as connection:
        connection.execute("UPDATE audit SET time_ms = 'text' WHERE sequence = 6")
    assert (await verified(c.admin_context))[1] == {"Changed", "Unsigned"}
    assert (await in_thread(c.admin_context, "audit", "reset", "--yes")).code == 0
    report, problems = await verified(c.admin_context)
    first = (await records(c))[0]
    assert (problems, first.sequence) == (set(), report["firstSequence"])
    assert (first.actor, first.action) == ("user/admin", "ResetAuditLog")


async def test_pruning_by_age_and_size_keeps_a_chain_that_verifies_after_a_restart(tmp_path: Path) -> None:
    settings = {"audit__checkpoint_interval_ms": 50, "audit__max_records": 20, "store__snapshot_entries": 3}
    async with running_coordinator(tmp_path, **settings) as c:
        await fill(c, 5, age_ms=91 * DAY_MS)
        await fill(c, 5, age_ms=89 * DAY_MS)
        await eventually(lambda: c.state.audit_checkpoint.first_sequence, lambda seen: seen == 6, what="pruning by age")
        await fill(c, 30)
        await eventually(
            lambda: c.state.audit_checkpoint.first_sequence, lambda seen: seen == 21, what="pruning by size"
        )
    async with running_coordinator(tmp_path) as c:
        report, problems = await verified(c.admin_context, "--coordinator", c.api_address)
        assert (problems, report["firstSequence"], report["records"]) == (set(), 21, 21)
        with database(c) as connection:
            assert connection.execute("SELECT min(sequence) FROM audit").fetchone() == (21,)
            connection.execute("DELETE FROM audit WHERE sequence = 21")
        assert (await verified(c.admin_context, "--coordinator", c.api_address))[1] == {"Missing"}


async def test_every_coordinator_has_the_same_chain_after_retries_and_a_leader_change(tmp_path: Path) -> None:
    async with running_coordinators(tmp_path, 3) as cluster:
        leader = await cluster.leader(timeout_s=60)
        await leader.put_workload("web")
        await asyncio.gather(*(scale(member, None, "web", "once") for member in cluster.members.values()))
        await cluster.kill(leader.config.id)
        await scale(await cluster.leader(timeout_s=60), None, "web", "once")
        await cluster.start(leader.config.id)
        await cluster.members[leader.config.id].coordinator.wait_ready()
        anchors: list[str] = []
        for member in cluster.members.values():
            report, problems = await verified(member.admin_context, "--coordinator", member.api_address, *anchors)
            assert (problems, report["coordinator"]) == (set(), member.config.id)
            assert len(await records(member, action="ScaleWorkload", outcome="ok")) == 1
            anchors += ["--anchor", report["anchor"]]
