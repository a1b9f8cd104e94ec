"""What `backup status` and the problems report about copies. The coordinator c1 shares a machine with node a."""

from dataclasses import replace

import pytest

from cloudless.api.v1 import bucket_pb2, control_pb2, protection_pb2, repair_pb2, volume_pb2, volumesnapshot_pb2
from cloudless.api.v1.offsite_pb2 import GetOffsiteStatusResponse
from cloudless.backups.protection.report import backup_status
from cloudless.ctl.commands.backup.status import _data_rows
from cloudless.ctl.commands.doctor.findings import findings_of
from cloudless.ctl.resources.volume.summary import summary
from cloudless.problems.model import Facts
from cloudless.problems.rules import nodes, protection, unprotected, volumes
from cloudless.problems.rules.snapshots import problems as snapshot_problems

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
        snapshots=snapshots if schedule or snapshots else None,  # as the API returns it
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
    "a local snapshot": (volume(), [snapshot(held_by=["b"])], ALL_ON_B),
    "an older one on a laptop": (
        volume(),
        [snapshot(DAY, held_by=["b", "c"]), snapshot(held_by=["b"])],
        (FABRIC, {"b": DAY, "all": None}),
    ),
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


def _problems(given):
    return [*protection.problems(given), *unprotected.problems(given)]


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
    assert [each.reason for each in _problems(facts(**given))] == reasons


def test_a_new_volume_is_no_problem_yet():
    assert list(_problems(replace(facts(volumes=[volume()]), now_ms=NOW - DAY - HOUR))) == []


ON = protection_pb2.GetProtectionResponse(copies=True)
ALONE = {"by_default": True, "message": "cannot get a standby: there is no other node"}
HOURLY = {"schedule": "fabric.default", "snapshots": {"schedule": "7 * * * *"}}


def _unmanaged(kind, path):
    data = {"kind": kind, "namespace": "shop", "workload": "web", "path": path, "node_id": "b", "since_ms": NOW}
    return {"unmanaged": protection_pb2.ListUnmanagedDataResponse(data=[data])}


def _one_copy():
    photos = bucket()
    photos.created_at_ms = NOW
    return {"buckets": [photos], "storage": store("a", sole="a")}


UNCOPIED = {
    "one node": ({"volumes": [volume(standby=ALONE, **HOURLY)]}, "volume data", "`cloudlessctl join`"),
    "pinned": (
        {"volumes": [volume(spec={"node": "b"}, standby=ALONE | {"message": "it is pinned"}, **HOURLY)]},
        "volume data: it is pinned",
        "add `standby: {}` with `cloudlessctl edit volume data -n shop`",
    ),
    "a directory": (
        {"volumes": [volume(spec={"directory": {"path": "/srv/m"}})]},
        "in /srv/m",
        "schedule @daily --volume data -n shop",
    ),
    "a host path": (
        _unmanaged("host path", "/srv/m"),
        "host path /srv/m of workload web",
        "--directory /srv/m --node b",
    ),
    "an image's directory": (_unmanaged("container directory", "/var/lib/db"), "/var/lib/db", "persistent volume"),
    "a bucket": (_one_copy(), "bucket photos: its objects are on one node", "spec.snapshots"),
}


@pytest.mark.parametrize(("given", "cause", "step"), UNCOPIED.values(), ids=UNCOPIED)
def test_all_data_without_a_copy_is_named_with_its_fix(given, cause, step):
    given = facts(protection=ON, **given)
    (problem,) = _problems(given)
    (row,) = (each for each in backup_status(given).data if each.namespace)
    assert (cause in problem.cause, step in problem.next_step) == (True, True)
    assert (row.protection, step in row.next_step) == (NONE, True)
    assert any(cause in each.text and each.level == "warning" for each in findings_of(given))


def test_doctor_names_a_new_volume_and_offers_default_protection_until_somebody_decides():
    new = replace(facts(volumes=[volume()]), now_ms=NOW - 2 * DAY + MINUTE)

    def found(**answer):
        given = replace(new, protection=protection_pb2.GetProtectionResponse(**answer))
        return {each.check: each for each in findings_of(given) if each.check in ("volume", "protection")}

    assert "no copy of volume data: default protection is off" in found()["volume"].text
    assert "`cloudlessctl backup defaults on`" in found()["protection"].remedy
    assert list(found(copies=False)) == ["volume"]


def test_an_idle_default_standby_is_not_behind_and_a_paused_default_schedule_is_not_skipped():
    standby = {"by_default": True, "node_id": "c", "synced_at_ms": NOW - HOUR}
    idle, busy = (
        volume(standby=standby | {"current": each}, scheduled_until_ms=NOW, **HOURLY) for each in (True, False)
    )
    assert [[each.reason for each in _problems(facts(volumes=[one]))] for one in (idle, busy)] == [
        [],
        ["StandbyBehind"],
    ]


def test_a_failed_volume_and_an_absent_node_name_the_failover():
    (failed,) = volumes.problems(replace(facts(volumes=[volume(failed_at_ms=1, standby=STANDBY)]), nodes=None))
    assert (failed.reason, failed.severity) == ("Failed", "critical")
    assert "`cloudlessctl volume failover data -n shop`" in failed.next_step
    steps = {each.name: each.next_step for each in nodes.problems(facts(volumes=[volume(standby=STANDBY)]))}
    assert [name for name, step in steps.items() if step.endswith(f"volume failover --node {name}")] == ["b"]


def test_a_deployment_states_its_protection_in_one_line():
    protected = volume(standby=STANDBY | {"by_default": True}, **HOURLY)
    cache = volume(name="cache", spec={"protection": "none"})
    assert (
        summary([protected, cache], []) == "a standby on c and hourly snapshots for data; no copy, as asked, for cache"
    )
    assert summary([volume(standby=ALONE, **HOURLY)], ["/srv/m"]).startswith(
        "no copy of data (there is no other node, so nothing protects it from the loss of its disk); "
        "no copy of host path /srv/m; to change that, add a stable node"
    )


def test_a_directory_has_the_size_of_its_latest_snapshot_or_none():
    def size(*snapshots):
        given = facts(volumes=[volume(spec={"directory": {"path": "/srv/m"}})], snapshots=snapshots)
        (row,) = (each for each in backup_status(given).data if each.namespace)
        return next(_data_rows(row, NOW))[3]

    assert (size(), size(snapshot(DAY, size_bytes=1), snapshot(size_bytes=2048))) == ("unknown", "2Ki")


OFF_SITE = {"snapshots": {"schedule": "@daily", "destination": {"endpoint": OUTSIDE}}}
ON_ONE_MACHINE = {
    "a default standby": (volume(standby=STANDBY | {"by_default": True}, **HOURLY), [snapshot()], True),
    "a standby that was asked for": (volume(spec={"standby": {}}, standby=STANDBY), [], True),
    "a schedule": (volume(spec=DAILY), [snapshot()], True),
    "off-site snapshots": (volume(spec=DAILY, standby=STANDBY, **OFF_SITE), [snapshot(location=OUTSIDE)], False),
}


@pytest.mark.parametrize(("one", "snapshots", "exposed"), ON_ONE_MACHINE.values(), ids=ON_ONE_MACHINE)
def test_all_reports_agree_when_the_nodes_share_a_machine(one, snapshots, exposed):
    given = facts(protection=ON, volumes=[one], snapshots=snapshots)
    assert list(unprotected.problems(given)) == []
    for view in given.nodes:
        view.machine_id = "a"
    said = (
        " ".join(each.cause for each in unprotected.problems(given)),
        " ".join(each.text for each in findings_of(given) if each.check == "volume"),
        summary([one], [], given.nodes),
    )
    assert ["one machine" in each for each in said] == [exposed] * 3
    assert (judged(given, "volume")[0] == NONE) == exposed


def test_a_copy_on_an_unreachable_node_says_so():
    given = facts(volumes=[volume(standby=STANDBY)])
    for view in given.nodes:
        view.node.state = "NODE_STATE_LOST" if view.node.id == "c" else "NODE_STATE_READY"
        view.node.state_since_ms = NOW - HOUR
    report = backup_status(given)
    (row,) = _data_rows(next(each for each in report.data if each.kind == "volume"), NOW)
    assert "standby: c (unreachable for 1h)" in row
    assert any("standby: c, unreachable for" in loss.description for each in report.machines for loss in each.losses)


@pytest.mark.parametrize(("percent", "cell"), [(100, "2d"), (25, "2d (25%)"), (0, "2d (sample)")])
def test_it_shows_how_much_the_last_test_restored(percent, cell):
    restored = {"at_ms": NOW - 2 * DAY, "percent": percent} if percent else None
    report = backup_status(facts(volumes=[volume(check={"finished_at_ms": NOW - 2 * DAY, "restored": restored})]))
    (row,) = _data_rows(next(each for each in report.data if each.kind == "volume"), NOW)
    assert cell in row


@pytest.mark.parametrize(
    ("message", "restored_ms", "reported"),
    [("its volume is Lost", NOW, False), ("its volume is Lost", NOW - DAY, True), ("access denied", NOW, True)],
)
def test_a_restore_ends_the_failure_that_the_loss_of_the_volume_caused(message, restored_ms, reported):
    failed = snapshot(phase="SNAPSHOT_PHASE_FAILED", message=message)
    given = facts(volumes=[volume(fill={"finished_at_ms": restored_ms})], snapshots=[failed])
    assert [each.reason for each in snapshot_problems(given)] == ["SnapshotFailed"] * reported
    assert any(message in each.warning for each in backup_status(given).data) == reported


@pytest.mark.parametrize(("cron", "shown"), [("17 * * * *", "@hourly"), ("*/30 * * * *", "*/30 * * * *")])
def test_only_one_snapshot_an_hour_is_shown_as_hourly(cron, shown):
    given = facts(volumes=[volume(schedule="fabric.default", snapshots={"schedule": cron})])
    assert [each.schedule for each in backup_status(given).data if each.kind == "volume"] == [shown]


@pytest.mark.parametrize(("suspended", "advice"), [({"covers_all": True}, "--take-over"), (None, "spec.snapshots")])
def test_the_advice_for_a_bucket_of_a_restored_fabric_is_to_take_the_target_over(suspended, advice):
    given = facts(coordinator(), buckets=[bucket()], offsite=GetOffsiteStatusResponse(suspended=suspended))
    (data,) = (each for each in backup_status(given).data if each.kind == "bucket")
    assert advice in data.next_step
