"""What `backup status` and the problems report about copies. The coordinator c1 shares a machine with node a."""

from dataclasses import replace

import pytest

from cloudless.api.v1 import bucket_pb2, control_pb2, repair_pb2, volume_pb2, volumesnapshot_pb2
from cloudless.backups.protection.report import backup_status
from cloudless.problems.model import Facts
from cloudless.problems.rules import protection

MINUTE, HOUR, DAY = 60_000, 3_600_000, 86_400_000
NOW = 1_700_000_000_000
OUTSIDE = "https://s3.example.com/backups"


def coordinator(name="c1", machine="a", **copies):
    """`copies`: their ages, by node or place."""
    status = control_pb2.GetStatusResponse(coordinator_id=name, machine_id=machine, recovery_key_id="key")
    for place, age in copies.items():
        on = {"place": "node", "node_id": place, "machine_id": place, "continuous": True}
        status.backup_copies.add(current_at_ms=NOW - age, **(on if len(place) == 1 else {"place": place}))
    return status


def volume(node="b", *, spec=None, labels=None, name="data", namespace="shop", **status):
    status = {"phase": "VOLUME_PHASE_READY", "node_id": node, "uid": "u"} | status
    metadata = {"namespace": namespace, "name": name, "labels": labels}
    times = {"created_at_ms": NOW - 2 * DAY, "updated_at_ms": NOW - DAY}
    return volume_pb2.PersistentVolume(metadata=metadata, spec=spec, status=status, **times)


def snapshot(age=HOUR, location="fabric", **status):
    times = {"started_at_ms": NOW - age, "finished_at_ms": NOW - age + 1000}
    base = {"phase": "SNAPSHOT_PHASE_READY", "id": 9, "history": "u", "repository": "r", "location": location}
    metadata = {"namespace": "shop", "name": f"s{age}"}
    return volumesnapshot_pb2.VolumeSnapshot(metadata=metadata, spec={"volume": "data"}, status=base | times | status)


def bucket(*, schedule="", **snapshots):
    to = {"endpoint": "https://s3.example.com", "bucket": "backups"}
    return bucket_pb2.Bucket(
        metadata={"namespace": "shop", "name": "photos"},
        spec={"snapshots": {"schedule": schedule, "destination": to}} if schedule else {},
        status={"objects": 3},
        snapshots=snapshots,
        updated_at_ms=NOW - DAY,
    )


def store(holders="abc", sole=""):
    survives = 0 if sole else len(holders) - 1
    return repair_pb2.GetStorageStatusResponse(
        holders=[{"node_id": n, "state": "Online", "health": {"chunks": 5, "sole": int(n in sole)}} for n in holders],
        buckets=[
            {"namespace": "shop", "name": name, "chunks": 5, "survives_with_absent": survives}
            for name in ("photos", "volume-r")
        ],
    )


def facts(*coordinators, **more):
    nodes = [control_pb2.NodeView(node={"id": name}, machine_id=name) for name in "abc"]
    return Facts(NOW, coordinators or [coordinator(b=5000)], nodes, **({"storage": store()} | more))


def judged(given, kind):
    """The protection, and for each machine that costs anything: the age of the surviving copy, or None."""
    report = backup_status(given)
    (data,) = (each for each in report.data if each.kind == kind)
    assert bool(data.next_step) == (data.protection == "Unprotected")
    machines = ((each.name.split(",")[0], each.losses) for each in (*report.machines, report.all_machines))
    found = ((name, loss) for name, losses in machines for loss in losses if loss.kind == kind)
    return data.protection, {name.split()[0]: NOW - loss.since_ms if loss.since_ms else None for name, loss in found}


NONE, FABRIC, EXTERNAL = "Unprotected", "InFabric", "External"
CONTROL_PLANE = {
    "a backup on its own disk": ([coordinator(disk=HOUR)], NONE, {"a": None, "all": None}),
    "a copy on a node of the same machine": ([coordinator(a=1000)], NONE, {"a": None, "all": None}),
    "the newest copy elsewhere": ([coordinator(a=1, b=HOUR, c=5000)], FABRIC, {"a": 5000, "all": None}),
    "a bucket": ([coordinator(b=5000, bucket=HOUR)], EXTERNAL, {"a": 5000, "all": HOUR}),
    "two coordinators on one machine": ([coordinator(), coordinator("c2")], NONE, {"a": None, "all": None}),
    "two machines": ([coordinator(), coordinator("c2", "b")], FABRIC, {"all": None}),
}


@pytest.mark.parametrize(("coordinators", "level", "costs"), CONTROL_PLANE.values(), ids=CONTROL_PLANE)
def test_the_control_plane(coordinators, level, costs):
    assert judged(facts(*coordinators), "control plane") == (level, costs)


def test_recovery_copies_are_useless_while_only_the_coordinator_has_their_key():
    status = coordinator(b=5000)
    status.recovery_key_file = "/data/recovery-key.txt"
    assert judged(facts(status), "control plane") == (NONE, {"a": None, "all": None})
    assert "delete /data/recovery-key.txt on c1" in backup_status(facts(status)).data[0].next_step


STANDBY = {"node_id": "c", "synced_at_ms": NOW - MINUTE}
ALL_ON_B = (NONE, {"b": None, "all": None})
VOLUMES = {
    "no copy": (volume(), [], ALL_ON_B),
    "a snapshot": (volume(), [snapshot(DAY), snapshot()], (FABRIC, {"b": HOUR, "all": None})),
    "an older external one": (volume(), [snapshot(DAY, OUTSIDE), snapshot()], (EXTERNAL, {"b": HOUR, "all": DAY})),
    "a standby": (volume(standby=STANDBY), [snapshot()], (FABRIC, {"b": MINUTE, "all": None})),
    "a standby that is not filled": (volume(standby={"node_id": "c"}), [], ALL_ON_B),
    "a failed snapshot": (volume(), [snapshot(phase="SNAPSHOT_PHASE_FAILED")], ALL_ON_B),
    "a damaged snapshot": (volume(), [snapshot(message="may be damaged")], ALL_ON_B),
    "the snapshot of a move": (volume(), [snapshot(trigger="SNAPSHOT_TRIGGER_MOVE")], ALL_ON_B),
    "a snapshot of an earlier volume": (volume(), [snapshot(history="earlier")], ALL_ON_B),
    "the snapshot that it was restored from": (
        volume(fill={"snapshot_id": 9}), [snapshot(history="earlier")], (FABRIC, {"b": HOUR, "all": None}),
    ),
    "lost already": (volume(phase="VOLUME_PHASE_LOST"), [], (NONE, {"all": None})),
}  # fmt: skip


@pytest.mark.parametrize(("given", "snapshots", "expected"), VOLUMES.values(), ids=VOLUMES)
def test_a_volume(given, snapshots, expected):
    assert judged(facts(volumes=[given], snapshots=snapshots), "volume") == expected


@pytest.mark.parametrize(
    ("status", "storage", "cost"),
    [
        (coordinator(b=5000), store(), HOUR),
        (coordinator(b=2 * HOUR), store(), DAY),  # that copy of the control plane lacks the later snapshot
        (coordinator(disk=5000), store(), None),
        (coordinator(b=5000), store(sole="a"), None),
        (coordinator(b=5000), store(sole="b"), HOUR),
    ],
)
def test_a_snapshot_in_the_object_store_needs_its_chunks_and_its_record(status, storage, cost):
    given = facts(status, volumes=[volume("a")], snapshots=[snapshot(DAY), snapshot()], storage=storage)
    assert judged(given, "volume")[1]["a"] == cost


def test_a_standby_on_the_same_machine_is_no_protection():
    given = facts(volumes=[volume(standby=STANDBY)])
    given.nodes[2].machine_id = "b"
    assert judged(given, "volume") == ALL_ON_B


@pytest.mark.parametrize(
    ("status", "storage", "taken_at_ms", "expected"),
    [
        (coordinator(b=5000), store(), 0, (FABRIC, {"a": 5000, "all": None})),
        (coordinator(), store(), 0, (NONE, {"a": None, "all": None})),
        (coordinator(b=5000), store(sole="c"), 0, (NONE, {"a": 5000, "c": None, "all": None})),
        (coordinator(bucket=5000), store(), 0, (FABRIC, {"a": 5000, "all": None})),
        (coordinator(), store(sole="c"), NOW - DAY, (EXTERNAL, {"a": DAY, "c": DAY, "all": DAY})),
    ],
)
def test_a_bucket_needs_its_chunks_and_the_control_plane(status, storage, taken_at_ms, expected):
    assert judged(facts(status, buckets=[bucket(taken_at_ms=taken_at_ms)], storage=storage), "bucket") == expected


def test_a_user_of_one_namespace_sees_only_its_data():
    given = facts(volumes=[volume(), volume(namespace="other"), volume(name="data.copy-1", copy_of="data")])
    report = backup_status(given, lambda namespace: namespace == "shop")
    assert [(each.namespace, each.name) for each in report.data] == [("shop", "data")]
    assert (list(report.machines), report.HasField("all_machines")) == ([], False)


def test_the_worst_comes_first_and_the_rest_is_counted():
    volumes = [volume("c", name=f"v{number}", standby=STANDBY | {"node_id": "b"}) for number in range(2100)]
    report = backup_status(facts(volumes=[*volumes, volume(name="z")]))
    assert [each.name for each in report.data[:2]] == ["", "z"]
    assert (len(report.data), report.omitted_data) == (2000, 102)
    found = [(each.name, len(each.losses), each.omitted_losses) for each in report.machines]
    assert found == [("b", 1, 0), ("c", 50, 2050), ("a, coordinator c1", 1, 0)]


DAILY = {"snapshots": {"schedule": "@daily"}}
PROBLEMS = {
    "no schedule": ({"volumes": [volume(), volume(name="more")]}, ["VolumesUnprotected"]),
    "exempt": ({"volumes": [volume(labels={"cloudless.dev/skip-snapshots": "true"})]}, []),
    "a default schedule": ({"volumes": [volume(schedule="all", **DAILY)]}, []),
    "skipped": (
        {"volumes": [volume(spec=DAILY, scheduled_until_ms=NOW)], "snapshots": [snapshot(DAY)]}, ["SnapshotSkipped"],
    ),
    "taken": ({"volumes": [volume(spec=DAILY, scheduled_until_ms=NOW - DAY)], "snapshots": [snapshot(DAY)]}, []),
    "a failed check": ({"volumes": [volume(spec=DAILY, check={"failure": "f"})]}, ["CheckFailed"]),
    "damage": ({"volumes": [volume(spec=DAILY, check={"failure": "f", "damaged": True})]}, ["SnapshotDamaged"]),
    "a current standby": ({"volumes": [volume(spec={"standby": {}}, standby=STANDBY)]}, []),
    "no standby": ({"volumes": [volume(spec={"standby": {}})]}, ["StandbyBehind"]),
    "an old standby": (
        {"volumes": [volume(spec={"standby": {}}, standby={"synced_at_ms": NOW - HOUR})]}, ["StandbyBehind"],
    ),
    "a bucket without a schedule": ({"buckets": [bucket()]}, []),
    "a current bucket": ({"buckets": [bucket(schedule="@daily", taken_at_ms=NOW - HOUR)]}, []),
    "a failing bucket": ({"buckets": [bucket(schedule="@daily", failures=1, message="m")]}, ["SnapshotFailed"]),
    "an overdue bucket": ({"buckets": [bucket(schedule="@daily", taken_at_ms=NOW - 3 * DAY)]}, ["SnapshotOverdue"]),
}  # fmt: skip


@pytest.mark.parametrize(("given", "reasons"), PROBLEMS.values(), ids=PROBLEMS)
def test_problems(given, reasons):
    assert [each.reason for each in protection.problems(facts(**given))] == reasons


def test_a_new_volume_is_no_problem_yet():
    assert list(protection.problems(replace(facts(volumes=[volume()]), now_ms=NOW - DAY - HOUR))) == []
