"""What counts as a problem, of workloads, volumes, snapshots, ingresses, workflows and backups."""

from __future__ import annotations

from typing import Any

import pytest

from cloudless.api.v1 import (
    autoscaler_pb2,
    bucket_pb2,
    control_pb2,
    ingress_pb2,
    notification_pb2,
    offsite_pb2,
    run_pb2,
    service_pb2,
    trigger_pb2,
    types_pb2,
    upgrade_pb2,
    volume_pb2,
    volumesnapshot_pb2,
)
from cloudless.problems.find import find_problems
from cloudless.problems.model import Facts
from cloudless.problems.rules import backups, kept_copies
from cloudless.problems.rules.backups import good_backup, metadata_survives

HOUR_MS = 3_600_000
NOW_MS = 1000 * HOUR_MS
NAMED: Any = {"namespace": "shop", "name": "db"}


def found(**facts: Any) -> dict[str, str]:
    """The severity by id."""
    problems = find_problems(Facts(NOW_MS, **facts))
    assert all(problem.cause and problem.next_step for problem in problems)
    return {problem.id: problem.severity for problem in problems}


@pytest.mark.parametrize(
    ("phase", "status", "rollout", "age_ms", "expected"),
    [
        ("AVAILABLE", {"ready": 2}, "COMPLETE", 0, None),
        ("PROGRESSING", {"message": "pulling"}, "PROGRESSING", 0, None),
        ("PROGRESSING", {"message": "probe refused"}, "PROGRESSING", HOUR_MS, ("Degraded", "error")),
        ("DEGRADED", {"ready": 2, "reason": "CrashLoopBackOff"}, "COMPLETE", 0, ("CrashLoop", "error")),
        ("DEGRADED", {"reason": "ImagePullBackOff"}, "PROGRESSING", 0, ("CannotStart", "error")),
        ("DEGRADED", {"ready": 1}, "COMPLETE", 0, ("Degraded", "warning")),
        ("PENDING", {"pending": 2}, "PROGRESSING", 0, ("Pending", "warning")),
        ("FAILED", {}, "PROGRESSING", 0, ("Failed", "error")),
        ("PROGRESSING", {"ready": 2}, "FAILED", 0, ("RolloutFailed", "error")),
        ("AVAILABLE", {"ready": 2}, "ROLLED_BACK", 0, ("RolledBack", "warning")),
        # A crash loop, as a coordinator of release 0.1 reports it.
        ("PROGRESSING", {"message": "exited 9 times in a row"}, "COMPLETE", 0, ("Degraded", "error")),
    ],
)
def test_workloads(phase: str, status: Any, rollout: str, age_ms: int, expected: tuple[str, str] | None) -> None:
    workload = types_pb2.Workload(
        metadata=NAMED,
        generation=1,
        updated_at_ms=NOW_MS - age_ms,
        status={"phase": f"WORKLOAD_PHASE_{phase}", "desired": 2, **status},
        rollout={"generation": 1, "phase": f"ROLLOUT_PHASE_{rollout}"},
    )
    assert found(workloads=[workload]) == ({f"workload/shop/db/{expected[0]}": expected[1]} if expected else {})
    workload.deleting = True
    assert found(workloads=[workload]) == {}


@pytest.mark.parametrize(("hours", "expected"), [(23, {"workload/shop/db/NoSnapshot": "warning"}), (25, {})])
def test_a_missing_snapshot_is_shown_for_a_day(hours: int, expected: dict[str, str]) -> None:
    workload = types_pb2.Workload(metadata=NAMED, updated_at_ms=NOW_MS - hours * HOUR_MS, warning="got no snapshot")
    assert found(workloads=[workload]) == expected


@pytest.mark.parametrize(
    ("runs", "age_ms", "expected"),
    [
        ("SUCCEEDED RUNNING", 2 * HOUR_MS, None),
        ("FAILED SUCCEEDED RUNNING", 0, None),
        ("RUNNING SKIPPED", HOUR_MS // 2, None),
        ("RUNNING SKIPPED", 2 * HOUR_MS, "RunsSkipped"),
        ("SUCCEEDED FAILED SKIPPED RUNNING", 0, "LastRunFailed"),  # with `Replace`, a run is always active
    ],
)
def test_a_cron_with_an_active_run(runs: str, age_ms: int, expected: str | None) -> None:
    cron = types_pb2.Workload(
        metadata=NAMED, spec={"type": "WORKLOAD_TYPE_CRON"}, status={"phase": "WORKLOAD_PHASE_PROGRESSING"}
    )
    for phase in runs.split():
        reason = {"SKIPPED": "Forbidden", "FAILED": "Replaced"}.get(phase, "")
        cron.runs.add(phase=f"RUN_PHASE_{phase}", reason=reason, started_at_ms=NOW_MS - age_ms)
    assert found(workloads=[cron]) == ({f"workload/shop/db/{expected}": "warning"} if expected else {})


@pytest.mark.parametrize(("targets", "missing"), [([], False), ([0, 8080], False), ([0, 0], True)])
def test_a_service_whose_target_port_no_replica_has(targets: list[int], *, missing: bool) -> None:
    service = service_pb2.Service(
        metadata=NAMED,
        spec={"ports": [{"port": 80, "target_port": "htpt"}]},
        endpoints=[{"ports": [each]} for each in targets],
    )
    assert found(services=[service]) == ({"service/shop/db/TargetPortMissing": "error"} if missing else {})


@pytest.mark.parametrize(
    ("status", "expected"),
    [
        ({}, None),
        ({"failed_run": 7, "error_code": "Boom"}, "LastRunFailed"),
        ({"blocking_run": 7, "blocking_since_ms": NOW_MS - HOUR_MS // 2}, None),
        ({"blocking_run": 7, "blocking_since_ms": NOW_MS - 2 * HOUR_MS}, "RunsSkipped"),
        ({"delayed_since_ms": NOW_MS - 1000}, None),
        ({"delayed_since_ms": NOW_MS - HOUR_MS}, "RunDelayed"),
        ({"stale_datasets": ["s3://lake/orders"]}, "DatasetStale"),
        ({"warned_checks": ["same-schema of s3://lake/orders"]}, "CheckWarned"),
    ],
)
def test_pipelines(status: Any, expected: str | None) -> None:
    pipeline = trigger_pb2.Pipeline(namespace="shop", workflow="db", **status)
    assert found(pipelines=[pipeline]) == ({f"workflow/shop/db/{expected}": "warning"} if expected else {})


def volume(phase: str = "READY", **status: Any) -> Any:
    return volume_pb2.PersistentVolume(metadata=NAMED, status={"phase": f"VOLUME_PHASE_{phase}", **status})


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        (volume(node_id="up", node_size_bytes=100, used_bytes=89), {}),
        (volume("PENDING"), {}),
        (volume("UNCLAIMED", kept_from="main", node_id="down"), {}),
        (volume("LOST"), {"Lost": "critical"}),
        (volume("UNCLAIMED"), {"Unclaimed": "warning"}),
        (volume(node_id="down"), {"NodeAbsent": "warning"}),
        (volume(node_size_bytes=100, used_bytes=90), {"NearlyFull": "warning"}),
        (volume("RESTORING", fill={"failure": "no such object"}), {"RestoreFailed": "error"}),
        (volume(transfer={"phase": "TRANSFER_PHASE_FAILED", "phase_since_ms": NOW_MS}), {"TransferFailed": "warning"}),
        (volume(transfer={"phase": "TRANSFER_PHASE_FAILED", "phase_since_ms": 1}), {}),
    ],
)
def test_volumes(given: Any, expected: dict[str, str]) -> None:
    states: Any = {"up": "NODE_STATE_READY", "down": "NODE_STATE_LOST"}
    nodes = [control_pb2.NodeView(node={"id": name, "state": state}) for name, state in states.items()]
    of_volume = {f"volume/shop/db/{reason}": severity for reason, severity in expected.items()}
    assert found(nodes=nodes, volumes=[given]) == {"node//down/NotReady": "error", **of_volume}


@pytest.mark.parametrize("state", ["READY", "LOST"])
def test_the_copy_that_a_failover_kept_is_named_once_its_node_is_back(state: str) -> None:
    transfer = {"kind": "TRANSFER_KIND_FAILOVER", "copy": "db.kept-9", "snapshot_at_ms": NOW_MS - HOUR_MS}
    used, kept = volume(node_id="new", transfer=transfer), volume("UNCLAIMED", kept_from="db", node_id="old")
    kept.metadata.name = "db.kept-9"
    nodes = [control_pb2.NodeView(node={"id": "old", "state": f"NODE_STATE_{state}"})]
    named = list(kept_copies.problems(Facts(NOW_MS, nodes=nodes, volumes=[used, kept])))
    assert len(named) == (state == "READY")
    if named:
        assert "db.kept-9 on old" in named[0].cause
        assert "written there in the last 1h" in named[0].cause
        assert found(nodes=nodes, volumes=[used, kept])["volume/shop/db/CopyKept/db.kept-9"] == "warning"


@pytest.mark.parametrize(
    ("phases", "reasons"),
    [
        ("READY FAILED", ["SnapshotFailed"]),
        ("READY FAILED FAILED CAPTURING", ["SnapshotFailed"]),
        ("FAILED READY", []),
        ("READY PENDING", ["SnapshotPending"]),
        ("CAPTURING PENDING", []),
    ],
)
def test_a_snapshot_fails_until_a_later_one_is_ready(phases: str, reasons: list[str]) -> None:
    snapshots = [
        volumesnapshot_pb2.VolumeSnapshot(
            metadata={"namespace": "shop", "name": f"db-{number}"},
            spec={"volume": "db"},
            created_at_ms=number * HOUR_MS,
            status={"phase": f"SNAPSHOT_PHASE_{phase}"},
        )
        for number, phase in enumerate(phases.split())
    ]
    assert list(found(volumes=[volume()], snapshots=snapshots)) == [f"volume/shop/db/{each}" for each in reasons]


def test_each_problem_of_an_ingress_has_its_own_id_and_the_worst_come_first() -> None:
    ingress = ingress_pb2.Ingress(metadata=NAMED, status={"nodes": [{"node": "edge"}]})
    ingress.status.problems.add(reason="CertificateNotRenewed", message="refused", host="b.example", warning=True)
    ingress.status.problems.add(reason="CertificateFailed", message="refused", host="a.example")
    for service in ("web", "api"):
        ingress.status.problems.add(reason="ServiceMissing", message=f"service {service} does not exist")
    assert list(found(ingresses=[ingress]).items()) == [
        ("ingress/shop/db/CertificateFailed/a.example", "critical"),
        ("ingress/shop/db/ServiceMissing", "critical"),
        ("ingress/shop/db/ServiceMissing/#2", "critical"),
        ("ingress/shop/db/CertificateNotRenewed/b.example", "warning"),
    ]


def test_the_incidents_of_a_workflow_are_one_problem() -> None:
    incidents = [run_pb2.Incident(namespace="shop", workflow="order", run_id=run, step="pay") for run in (7, 3)]
    (problem,) = find_problems(Facts(NOW_MS, incidents=incidents))
    assert problem.id == "workflow/shop/order/Incidents"
    assert problem.cause.startswith("has 2 open incidents; run/3 waits at pay")


def coordinator(machine: str, *copies: tuple[str, int, int], interval_ms: int = 12 * HOUR_MS) -> Any:
    """Each copy is a place, an age in hours, and the change that it holds; the fabric's latest is 5."""
    status = control_pb2.GetStatusResponse(
        leader_id="c1", machine_id=machine, wall_clock_ms=NOW_MS, fabric_changed_at_ms=5, backup_interval_ms=interval_ms
    )
    for place, age_h, change in copies:
        status.backup_copies.add(place=place, current_at_ms=NOW_MS - age_h * HOUR_MS, fabric_changed_at_ms=change)
    return status


LOCAL = ("disk", 1, 5)


@pytest.mark.parametrize(
    ("coordinators", "reason"),
    [
        ([coordinator("a")], "NoRemoteCopy"),
        ([coordinator("a", interval_ms=0)], "NoRemoteCopy"),
        ([coordinator("a", LOCAL)], "NoRemoteCopy"),
        ([coordinator("a", LOCAL)] * 3, "NoRemoteCopy"),
        ([coordinator(machine, LOCAL) for machine in "abc"], None),
        ([coordinator("a", LOCAL), coordinator("b", interval_ms=0)], "NoRemoteCopy"),
        ([coordinator("a", LOCAL), coordinator("b", ("disk", 1, 4))], "Outdated"),
        ([coordinator("a", LOCAL, ("bucket", 1, 5))], None),
        ([coordinator("a", LOCAL, ("bucket", 1, 4))], "Outdated"),
        ([coordinator("a", LOCAL, ("bucket", 37, 5))], "NoRemoteCopy"),
        ([coordinator("a", ("network directory", 1, 5))], None),
        ([coordinator("a", ("download", 30, 5), interval_ms=0)], None),
        ([coordinator("a", LOCAL, ("download", 1, 0))], "Outdated"),
        ([control_pb2.GetStatusResponse(leader_id="c1", last_backup_at_ms=NOW_MS)], "Unverified"),
    ],
)
def test_a_good_backup_is_recent_complete_and_on_another_machine(coordinators: list[Any], reason: str | None) -> None:
    assert found(coordinators=coordinators) == ({f"backup///{reason}": "warning"} if reason else {})
    assert (good_backup(coordinators) is None) == bool(reason)


def test_a_restored_fabric_is_told_to_fill_its_buckets_before_it_takes_over() -> None:
    offsite = offsite_pb2.GetOffsiteStatusResponse(suspended={})
    bucket = bucket_pb2.Bucket(metadata={"name": "photos", "namespace": "default"})
    assert found(offsite=offsite, buckets=[bucket]) == {"backup///OffsiteSuspended": "warning"}
    bucket.metadata.labels["cloudless.dev/restoring"] = "fabric"
    assert found(offsite=offsite, buckets=[bucket]) == {"backup///RestoreUnfinished": "error"}


def test_an_unreachable_target_is_not_said_to_have_no_backup() -> None:
    offsite = offsite_pb2.GetOffsiteStatusResponse(copies=[{"kind": "control plane", "failure": "403"}])
    (problem,) = backups.problems(Facts(NOW_MS, coordinators=[coordinator("a", LOCAL)], offsite=offsite))
    assert "cannot confirm" in problem.cause


@pytest.mark.parametrize(
    ("machine", "age_s", "fields", "reasons"),
    [
        ("b", 5, {}, set()),
        ("a", 5, {}, {"NoRemoteCopy"}),
        ("b", 61, {}, {"RecoveryCopyBehind", "Outdated"}),
        ("b", 5, {"recovery_failures": ["node c: full"]}, {"RecoveryCopyFailing"}),
        ("b", 5, {"recovery_key_file": "/key"}, {"RecoveryKeyNotSaved", "NoRemoteCopy"}),
    ],
)
def test_a_recovery_copy_counts_on_another_machine_once_its_key_is_saved(
    machine: str, age_s: int, fields: dict[str, Any], reasons: set[str]
) -> None:
    status = coordinator("a", LOCAL)
    status.MergeFrom(control_pb2.GetStatusResponse(recovery_key_id="id", **fields))
    status.backup_copies.add(place="node", continuous=True, machine_id=machine, current_at_ms=NOW_MS - 1000 * age_s)
    assert {name.rpartition("/")[2] for name in found(coordinators=[status])} == reasons


@pytest.mark.parametrize(("machines", "losses"), [("a", 0), ("aaa", 0), ("aab", 1), ("abc", 2)])
def test_metadata_survives_one_loss_fewer_than_it_has_machines(machines: str, losses: int) -> None:
    assert metadata_survives([coordinator(machine) for machine in machines]) == losses


@pytest.mark.parametrize(("workload", "missing"), [("db", False), ("", False), ("bd", True)])
def test_a_service_whose_workload_does_not_exist(workload: str, missing: bool) -> None:
    service = service_pb2.Service(metadata=NAMED, spec={"workload": workload})
    expected = {"service/shop/db/WorkloadMissing": "warning"} if missing else {}
    assert found(services=[service], workloads=[types_pb2.Workload(metadata=NAMED)]) == expected
    assert found(services=[service]) == {}, "the workloads could not be read"


def test_a_service_and_an_autoscaler_that_outlive_the_last_workload() -> None:
    facts = {
        "services": [service_pb2.Service(metadata=NAMED, spec={"workload": "db"})],
        "autoscalers": [autoscaler_pb2.Autoscaler(metadata=NAMED, spec={"workload": "db"})],
    }
    assert found(**facts, workloads=[types_pb2.Workload(metadata=NAMED)]) == {}
    assert found(**facts, workloads=[]) == {
        "service/shop/db/WorkloadMissing": "warning",
        "autoscaler/shop/db/WorkloadMissing": "warning",
    }


def test_a_changed_address_is_named_instead_of_the_devices() -> None:
    own = {"asked": True, "coordinator": {"id": "c1", "api_addresses": ["192.168.1.77:8443"]}}
    status = control_pb2.GetStatusResponse(
        coordinator_id="c1", leader_id="c1", coordinators=[own], left_behind={"pi": "192.168.1.10:8443"}
    )
    away = [{"node": {"id": name, "state": "NODE_STATE_UNREACHABLE"}, "heartbeat_age_ms": -1} for name in ("pi", "off")]
    nodes = control_pb2.ListNodesResponse(nodes=away).nodes
    problems = {(each.reason, each.name): each for each in find_problems(Facts(NOW_MS, [status], nodes=nodes))}
    assert "from 192.168.1.10:8443, and it advertises 192.168.1.77:8443" in problems["AddressChanged", "c1"].cause
    assert "address changed" in problems["NoneReady", ""].cause
    assert "address changed" in problems["NotReady", "pi"].cause
    assert "cloudless-agent doctor" in problems["NotReady", "off"].next_step


@pytest.mark.parametrize(
    ("issuer", "life_days", "left_days", "expected"),
    [("secret", 365, 13, True), ("secret", 365, 15, False), ("secret", 6, 2, False), ("acme", 90, 13, False)],
)
def test_a_certificate_that_the_fabric_cannot_renew_expires_soon(
    issuer: str, life_days: int, left_days: int, expected: bool
) -> None:
    end_ms = NOW_MS + left_days * 24 * HOUR_MS
    times = {"expires_at_ms": end_ms, "not_before_ms": end_ms - life_days * 24 * HOUR_MS}
    ingress = ingress_pb2.Ingress(
        metadata=NAMED, status={"certificates": [{"host": "a.org", "issuer": issuer, **times}]}
    )
    assert list(found(ingresses=[ingress])) == ["ingress/shop/db/CertificateExpiring/a.org"] * expected


def test_a_channel_whose_heartbeat_fails() -> None:
    channels = [{"metadata": {"name": "alive"}, "heartbeat_failure": "status 500"}, {"metadata": {"name": "ops"}}]
    listed = notification_pb2.ListNotificationChannelsResponse(channels=channels)
    assert found(channels=listed) == {"channel//alive/HeartbeatFailing": "warning"}


@pytest.mark.parametrize(("message", "told"), [("it crashed\nthe log", "it crashed"), (" \n", "Unhealthy")])
def test_a_stopped_upgrade_is_told_by_its_first_line_or_else_its_reason(message: str, told: str) -> None:
    upgrade = {"release": "0.5", "stop": {"reason": "Unhealthy", "message": message}}
    (problem,) = find_problems(Facts(NOW_MS, upgrade=upgrade_pb2.GetUpgradeResponse(status={"upgrade": upgrade})))
    assert problem.cause == f"the upgrade to 0.5 stopped: {told}"
