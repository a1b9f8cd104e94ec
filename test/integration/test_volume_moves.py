"""PostgreSQL under pgbench is cloned, failed over to a snapshot and to a standby, and drained."""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from cloudless.agent.runtime.containerd.oci import idmap
from cloudless.agent.volumes.disk import filesystems
from cloudless.backups.repository import catalog
from cloudless.dev import mounts
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.errors import CloudlessError
from cloudless.s3.endpoint import S3Directory
from cloudless.testing.containers.killing import kill_containers
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.fakes import s3
from cloudless.testing.images.postgres_image import DATA, build_postgres_image, program
from cloudless.testing.missing import missing
from cloudless.testing.storage.disk_faults import rot

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("volume-moves"), pytest.mark.timeout(900)]

IMAGE = "test.local/postgres:moves"
SETTINGS = {"owner-disk": "4Gi", "device-class": "server"}
NODES = {f"n{index}": AgentPlan(f"n{index}", index, runtimes=("containerd",), settings=SETTINGS) for index in (1, 2)}
TIMEOUT = ("--timeout", "300s")
CLIENTS = 2
TOTALS = """select (select count(*) from pgbench_history), (select coalesce(sum(delta), 0) from pgbench_history),
(select sum(abalance) from pgbench_accounts), (select sum(tbalance) from pgbench_tellers),
(select sum(bbalance) from pgbench_branches)"""


@pytest.fixture(scope="module")
def fabric() -> Iterator[LocalFabric]:
    require_containerd()
    if why := filesystems.why_unavailable():
        missing(f"volumes: {why}")
    root = Path(tempfile.mkdtemp(prefix="cloudless-moves-"))
    root.chmod(0o711)  # for the users of a user namespace
    plans = list(NODES.values())
    with running_fabric(root, tag="clmove", agents=plans, in_process_ctl=True) as local:
        local.ctl("image", "import", str(build_postgres_image(root / "postgres.tar", IMAGE)))
        hook = {"command": ["psql", "-U", "postgres", "-c", "insert into hooks values (now())"], "timeout": "120s"}
        apply(local, "Volume", "db", {"snapshots": {"maxPause": "60s", "hook": hook}})
        start(local, "db", "db")
        local.ctl("exec", "workload/db", "--", "pgbench", "--initialize", "--username=postgres", "postgres")
        query(local, "db", "create table hooks (at timestamptz)")
        yield local
    assert mounts.mounted_below(root) == []
    shutil.rmtree(root)


def apply(fabric: LocalFabric, kind: str, name: str, spec: dict[str, Any], *flags: str) -> None:
    document = {"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}
    fabric.ctl("apply", "-f", "-", *flags, stdin=json.dumps(document))


def start(fabric: LocalFabric, name: str, volume: str, **more: Any) -> None:
    ready = {"exec": {"command": ["pg_isready", "-h", "127.0.0.1"]}, "period": "1s", "timeout": "60s"}
    container = {
        "name": "db",
        "image": IMAGE,
        "env": [{"name": "POSTGRES_PASSWORD", "value": "example"}],
        "resources": {"requests": {"cpu": "10m", "memory": "64Mi"}, "limits": {"memory": "512Mi"}},
        "readinessProbe": ready | {"failureThreshold": 60},
        "volumeMounts": [{"name": "data", "mountPath": DATA}],
    }
    spec = {"volumes": [{"name": "data", "persistent": {"name": volume}}], "containers": [container], **more}
    apply(fabric, "Workload", name, spec, "--wait", *TIMEOUT)


def query(fabric: LocalFabric, name: str, text: str) -> str:
    def answer() -> str:
        return fabric.ctl("exec", f"workload/{name}", "--", "psql", "-U", "postgres", "-Atc", text).stdout.strip()

    return str(fabric.wait_for(answer, what=f"an answer of {name}", timeout_s=180, retry=(CloudlessError,)))


def transactions(fabric: LocalFabric, name: str = "db") -> int:
    """Each adds one amount to four tables, so their sums are equal in a consistent database."""
    count, *sums = map(int, query(fabric, name, TOTALS).split("|"))
    assert len(set(sums)) == 1
    return count


def status(fabric: LocalFabric, name: str = "db") -> dict[str, Any]:
    return dict(fabric.get("volume", name)[0]["status"])


@contextlib.contextmanager
def pgbench(fabric: LocalFabric, *flags: str) -> Iterator[subprocess.Popen[str]]:
    """Outside the fabric, so that it outlives the server. It runs until it loses its connections."""
    before = transactions(fabric)
    (address,) = (each["status"]["address"] for each in fabric.get("replicas") if each["workload"] == "db")
    command = [program("pgbench"), "--no-vacuum", f"--client={CLIENTS}", "--rate=50", "--time=900", f"--host={address}"]
    environment = {"PGUSER": "postgres", "PGPASSWORD": "example"}
    with subprocess.Popen([*command, *flags], env=environment, stdout=subprocess.PIPE, text=True) as process:
        try:
            fabric.wait_for(lambda: transactions(fabric) > before + 20, what="transactions", timeout_s=180)
            yield process
        finally:
            process.kill()


def test_a_snapshot_under_load_is_a_database_that_recovers(fabric: LocalFabric, tmp_path: Path) -> None:
    if why := idmap.why_not(tmp_path, state=Path(fabric.containerd_address).parent):
        missing(f"user namespaces: {why}")
    with pgbench(fabric) as load:
        before = transactions(fabric)
        fabric.ctl("volume", "snapshot", "db", "--name", "busy", *TIMEOUT)
        assert load.poll() is None
    (snapshot,) = fabric.get("volumesnapshot", "busy")
    assert snapshot["status"]["pauseMs"] > 0
    (other,) = NODES.keys() - {status(fabric)["node"]}
    fabric.ctl("volume", "clone", "busy", "copy", "--node", other, *TIMEOUT)
    start(fabric, "copy", "copy", securityContext={"hostUsers": False})
    assert before <= transactions(fabric, "copy") <= transactions(fabric)
    assert query(fabric, "copy", "select count(*) from hooks") == "1"
    fabric.wait_for(lambda: "automatic recovery" in fabric.ctl("logs", "workload/copy").stdout, what="its log")
    fabric.ctl("delete", "workload", "copy", "--volumes", "--wait", *TIMEOUT)


def test_one_path_of_a_snapshot_is_listed_copied_and_put_back(fabric: LocalFabric, tmp_path: Path) -> None:
    (tmp_path / "album").mkdir()
    (tmp_path / "album/large").write_bytes(large := os.urandom(6 * 2**20))  # more than a channel's window
    (tmp_path / "album/note").write_text("first")
    os.chown(tmp_path / "album/note", 70, 71)
    apply(fabric, "Volume", "photos", {"size": "64Mi", "node": min(NODES)}, "--wait")
    fabric.ctl("cp", "-a", str(tmp_path / "album"), "volume/photos:/")
    fabric.ctl("volume", "snapshot", "photos", "--name", "kept", *TIMEOUT)
    (tmp_path / "other").write_text("second")
    fabric.ctl("cp", str(tmp_path / "other"), "volume/photos:/album/note")
    fabric.ctl("cp", str(tmp_path / "other"), "volume/photos:/album/new")

    listed = json.loads(fabric.ctl("volume", "files", "kept", "/album", "-o", "json").stdout)["items"]
    assert [(each["name"], int(each["uid"])) for each in listed] == [("large", 0), ("note", 70)]
    fabric.ctl("cp", "snapshot/kept:/album/large", str(tmp_path / "copied"))
    assert (tmp_path / "copied").read_bytes() == large
    assert "has no '/absent'" in fabric.ctl("cp", "snapshot/kept:/absent", "volume/photos:/", check=False).stderr
    fabric.ctl("cp", "snapshot/kept:/album/.", "volume/photos:/album")
    fabric.ctl("cp", "volume/photos:/album", str(tmp_path / "now"))
    assert [(tmp_path / "now" / name).read_text() for name in ("note", "new")] == ["first", "second"]
    fabric.ctl("cp", "snapshot/kept:/album/note", "volume/photos:/deleted/album/note")
    fabric.ctl("cp", "volume/photos:/deleted", str(tmp_path / "deleted"))
    assert (tmp_path / "deleted/album/note").read_text() == "first"
    fabric.ctl("delete", "volumesnapshot", "kept")
    fabric.ctl("delete", "volume", "photos", "--wait")


def test_a_failover_continues_from_the_snapshot_and_keeps_the_returning_copy(fabric: LocalFabric) -> None:
    lost = status(fabric)["node"]
    query(fabric, "db", "create table notes as select 'before the snapshot' as note")
    fabric.ctl("volume", "snapshot", "db", *TIMEOUT)
    query(fabric, "db", "insert into notes values ('after the snapshot')")
    fabric.stop(f"agent-{lost}")
    fabric.wait_for(lambda: lost not in fabric.ready_nodes(), what="the node's absence", timeout_s=180)
    assert f"volume failover --node {lost}" in fabric.ctl("doctor", check=False).stdout
    fabric.ctl("volume", "failover", "--node", lost, "--now", "--yes", *TIMEOUT)
    assert status(fabric)["node"] != lost
    assert query(fabric, "db", "select note from notes") == "before the snapshot"

    fabric.start_agent(NODES[lost])
    kept = status(fabric)["transfer"]["copy"]
    assert (status(fabric, kept)["keptFrom"], status(fabric, kept)["node"]) == ("db", lost)
    apply(fabric, "Volume", kept, {"size": "512Mi", "node": lost})
    start(fabric, "old", kept)
    assert query(fabric, "old", "select count(*) from notes") == "2"
    directory = fabric.directory / "agents" / lost / "persistent" / status(fabric, kept)["uid"]
    fabric.ctl("delete", "workload", "old", "--volumes", "--wait", *TIMEOUT)
    fabric.wait_for(lambda: not directory.exists(), what="the deletion of the copy", timeout_s=180)


@pytest.mark.soak
def test_a_volume_is_restored_from_an_external_bucket_and_moved(fabric: LocalFabric, tmp_path: Path) -> None:
    def retried(*words: str) -> str:
        """A stalled node counts as unreachable, which refuses or ends these commands."""
        return str(
            fabric.wait_for(lambda: fabric.ctl(*words), what=words[0], timeout_s=400, retry=(CloudlessError,)).stdout
        )

    def unavailable(*_: object) -> None:
        raise OSError

    def unconfirmed() -> bool:
        return "loses everything written after" in fabric.ctl("volume", "restore", "notes", "first", check=False).stderr

    def of_another_volume() -> bool:
        said = fabric.ctl("volume", "restore", "twin", "first", check=False).stderr
        assert "everything written after" not in said
        return "volume/twin loses all its contents: snapshot first is of volume/notes" in said

    def note(text: str = "", volume: str = "notes") -> str:
        if text:
            (tmp_path / "note").write_text(text)
            retried("cp", str(tmp_path / "note"), f"volume/{volume}:/note")
        retried("cp", f"volume/{volume}:/note", str(tmp_path / "read"))
        return (tmp_path / "read").read_text()

    one = "q7Zk2xWv9LbT4mHc"  # without repetition, so compression alone would leave it readable
    objects = s3.MemoryObjects()
    with s3.served(objects) as location:
        keys = {"AWS_ACCESS_KEY_ID": s3.KEY_ID, "AWS_SECRET_ACCESS_KEY": s3.SECRET_KEY, "PASSWORD": "example" * 3}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "backups"}, "stringData": keys}
        destination = {"endpoint": location.endpoint, "bucket": s3.BUCKET, "prefix": "fabric", "secret": "backups"}
        apply(fabric, "Volume", "notes", {"size": "32Mi", "node": "n1", "snapshots": {"destination": destination}})
        refused = fabric.ctl("volume", "snapshot", "notes", "--name", "keyless", *TIMEOUT, check=False)
        assert "secret default/backups does not exist" in refused.stderr
        fabric.ctl("apply", "-f", "-", stdin=json.dumps(secret))
        note(one)
        fabric.ctl("volume", "snapshot", "notes", "--name", "first", *TIMEOUT)
        assert {name.partition("/")[0] for name in objects.sizes()} == {"fabric"}
        with contextlib.closing(S3Directory(location)) as bucket:
            (found,) = catalog.find(bucket, keys["PASSWORD"])
        assert (found.source, found.about.name, found.about.files) == ("volume/default/notes", "first", 1)
        assert found.about.source_created_at_ms
        assert not [name for name, data in objects.stored.copy().items() if one.encode() in data]
        note("two")
        apply(fabric, "Volume", "twin", {"size": "32Mi", "node": "n2", "source": {"snapshot": "first"}})
        assert note(volume="twin") == one
        fabric.wait_for(of_another_volume, what="the statement that the snapshot is of another volume")
        fabric.ctl("delete", "volume", "twin")

        fabric.wait_for(unconfirmed, what="the statement of the loss")
        before, objects.before = objects.before, unavailable
        retried("volume", "restore", "notes", "first", "--yes", "--no-wait")
        fabric.ctl("volume", "cancel", "notes")
        objects.before = before
        assert (status(fabric, "notes")["transfer"]["message"], note()) == ("it was cancelled", "two")
        retried("volume", "restore", "notes", "first", "--yes", *TIMEOUT)
        assert note() == one
        note("three")
        (moved,) = json.loads(retried("volume", "move", "notes", "-o", "json", *TIMEOUT))["volumes"]
        assert (moved["status"]["node"], note()) == ("n2", "three")
        assert "moved from n1 to n2" in fabric.ctl("describe", "volume", "notes").stdout

        fabric.ctl("delete", "volume", "notes", "--wait", *TIMEOUT)
        assert "first" in fabric.ctl("volume", "snapshots", "notes").stdout
        fabric.ctl("delete", "volumesnapshot", "first", "keyless")
        fabric.wait_for(lambda: not objects.sizes(), what="an empty bucket", timeout_s=180)


@pytest.mark.soak
def test_a_scrub_mends_the_standby_and_the_volume_is_repaired_from_each_copy(
    fabric: LocalFabric, tmp_path: Path
) -> None:
    def stored(node: str) -> list[Path]:
        return list(fabric.directory.glob(f"agents/{node}/persistent/*/mount/data/photo.jpg"))

    def scrub() -> tuple[int, str]:
        result = fabric.ctl("volume", "scrub", "album", check=False)
        return result.returncode, result.stdout

    (photo := tmp_path / "photo.jpg").write_bytes(os.urandom(100_000))
    apply(fabric, "Volume", "album", {"size": "32Mi", "node": "n1"}, "--wait")
    fabric.ctl("cp", str(photo), "volume/album:/")
    fabric.ctl("volume", "snapshot", "album", "--name", "album-good", *TIMEOUT)
    apply(fabric, "Volume", "album", {"size": "32Mi", "node": "n1", "standby": {"interval": "1h"}})
    fabric.wait_for(
        lambda: int(fabric.get("volume", "album")[0]["status"]["standby"]["syncedAtMs"]), what="the standby"
    )

    rot(stored("n2")[0], 5000)
    status, said = scrub()
    assert (status, "on n2: read 97.7Ki in 1 file; 1 damaged or missing, and mended since" in said) == (0, True), said
    for source in ((), ("--from", "album-good")):
        rot(stored("n1")[0], 9000)
        status, said = scrub()
        assert (status, "/photo.jpg is damaged" in said) == (1, True), said
        assert "FilesDamaged" in fabric.ctl("get", "problems").stdout
        assert "repaired: 1 file" in fabric.ctl("volume", "repair", "album", *source).stdout
        assert [each.read_bytes() == photo.read_bytes() for each in stored("n?")] == [True, True]
    fabric.ctl("delete", "volumesnapshot", "album-good")
    fabric.ctl("delete", "volume", "album", "--wait", *TIMEOUT)


@pytest.mark.soak
def test_a_failover_brings_back_what_its_standby_lost_and_names_the_rest(fabric: LocalFabric, tmp_path: Path) -> None:
    (photo := tmp_path / "photo.jpg").write_bytes(os.urandom(100_000))
    apply(fabric, "Volume", "films", {"size": "32Mi", "node": "n1"}, "--wait")
    fabric.ctl("cp", str(photo), "volume/films:/older.jpg")
    fabric.ctl("volume", "snapshot", "films", "--name", "films-good", *TIMEOUT)
    fabric.ctl("cp", str(photo), "volume/films:/newer.jpg")
    apply(fabric, "Volume", "films", {"size": "32Mi", "node": "n1", "standby": {"interval": "1h"}})
    fabric.wait_for(lambda: int(status(fabric, "films")["standby"]["syncedAtMs"]), what="the standby")
    fabric.stop("agent-n1")
    (older,) = fabric.directory.glob("agents/n2/persistent/*/mount/data/older.jpg")
    for each in (older, older.with_name("newer.jpg")):
        each.unlink()
    fabric.wait_for(lambda: "n1" not in fabric.ready_nodes(), what="the node's absence", timeout_s=180)

    result = fabric.ctl("volume", "failover", "films", "--now", "--yes", *TIMEOUT, check=False)
    assert (result.returncode, "1 file is missing or altered: /newer.jpg" in result.stderr) == (1, True), result.stderr
    assert older.read_bytes() == photo.read_bytes()
    fabric.ctl("cp", str(photo), "volume/films:/newer.jpg")
    assert "repaired: 1 file" in fabric.ctl("volume", "repair", "films").stdout

    fabric.start_agent(NODES["n1"])
    kept = status(fabric, "films")["transfer"]["copy"]
    fabric.wait_for(lambda: kept in fabric.ctl("doctor", check=False).stdout, what="the kept copy in doctor")
    fabric.ctl("delete", "volumesnapshot", "films-good")
    fabric.ctl("delete", "volume", "films", kept, "--wait", *TIMEOUT)


def test_a_default_schedule_protects_a_volume_and_its_check_finds_damage(fabric: LocalFabric, tmp_path: Path) -> None:
    def ctl(*words: str, stdin: str | None = None) -> str:
        return str(fabric.ctl(*words, "-n", "shop", stdin=stdin).stdout)

    def row() -> dict[str, Any]:
        listed = json.loads(ctl("backup", "status", "-o", "json"))["data"]
        return next((each for each in listed if each["name"] == "files"), {})

    def alter_new_packs(verb: str, name: str) -> None:
        if verb == "get" and "/packs/" in name and not altered:
            altered.append(name)
            objects.stored[name] = objects.stored[name][:-8] + b"altered!"  # the file list, which nothing can mend

    objects, altered = s3.MemoryObjects(), list[str]()
    with s3.served(objects) as location:
        keys = {"AWS_ACCESS_KEY_ID": s3.KEY_ID, "AWS_SECRET_ACCESS_KEY": s3.SECRET_KEY, "PASSWORD": "example" * 3}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s3"}, "stringData": keys}
        ctl("apply", "-f", "-", stdin=json.dumps(secret))
        apply(fabric, "Volume", "files", {"size": "32Mi", "node": "n1"}, "-n", "shop")
        (tmp_path / "file").write_text("contents")
        copy = ("cp", str(tmp_path / "file"), "volume/files:/file")
        fabric.wait_for(lambda: [ctl(*copy)], what="the file", retry=(CloudlessError,))
        assert (row()["protection"], fabric.ctl("backup", "status", "--check", check=False).returncode) == (
            "Unprotected",
            1,
        )
        assert "add `standby: {}` with `cloudlessctl edit volume files -n shop`" in ctl("backup", "status")

        objects.before = alter_new_packs
        to = ("--to", f"s3://{s3.BUCKET}/shop", "--endpoint", location.endpoint, "--secret", "s3")
        assert "1 volume: files" in ctl("backup", "schedule", "@yearly", *to)
        fabric.wait_for(lambda: "SnapshotDamaged" in ctl("get", "problems"), what="the failed check", timeout_s=180)
        assert (row()["protection"], row()["copies"]) == ("Unprotected", [])

        assert "updated" in ctl("backup", "schedule", "@yearly", "--keep", "3")  # the destination stays
        ctl("volume", "snapshot", "files", *TIMEOUT)
        fabric.wait_for(lambda: int(row()["checkedAtMs"]), what="a check that passes", timeout_s=180)
        assert (row()["protection"], row()["warning"]) == ("External", "")
        assert "of snapshotschedule all-volumes" in ctl("describe", "volume", "files")
        ctl("delete", "snapshotschedule", "all-volumes")
        ctl("delete", "volume", "files", "--wait", *TIMEOUT)


def test_after_a_power_cut_the_standby_has_all_that_is_older_than_its_lag(fabric: LocalFabric, tmp_path: Path) -> None:
    lost, before = status(fabric)["node"], transactions(fabric)
    with pgbench(fabric, "--log", f"--log-prefix={tmp_path}/log") as load:
        apply(fabric, "Volume", "db", {"snapshots": {"maxPause": "60s"}, "standby": {"interval": "5s"}})
        rounds = {0}

        def second_round() -> bool:
            rounds.add(int(status(fabric).get("standby", {}).get("syncedAtMs", 0)))
            return len(rounds) > 2

        fabric.wait_for(second_round, what="two rounds", timeout_s=300)
        assert re.search(r"Standby: +on n\d, lag \d", fabric.ctl("describe", "volume", "db").stdout)
        fabric.kill(f"agent-{lost}")
        kill_containers(fabric, lost)
        load.communicate(timeout=120)
    fabric.wait_for(lambda: lost not in fabric.ready_nodes(), what="the node's absence", timeout_s=180)
    assert "after the last update of its standby" in fabric.ctl("volume", "failover", "db", check=False).stderr
    assert "from its standby" in fabric.ctl("volume", "failover", "db", "--yes", *TIMEOUT).stdout

    # pgbench logs when each commit was acknowledged, in seconds and microseconds.
    logged = (line.split() for log in tmp_path.glob("log.*") for line in log.read_text().splitlines())
    commits_ms = [int(each[4]) * 1000 + int(each[5]) / 1000 for each in logged]
    transfer = status(fabric)["transfer"]
    promised = sum(each < int(transfer["snapshotAtMs"]) for each in commits_ms)
    assert (status(fabric)["node"] != lost, promised > 20) == (True, True)
    assert before + promised <= transactions(fabric) <= before + len(commits_ms) + CLIENTS
    assert status(fabric, transfer["copy"])["keptFrom"] == "db"
    fabric.start_agent(NODES[lost])
    fabric.ctl("delete", "volume", transfer["copy"], "--wait", *TIMEOUT)
    fabric.wait_for(lambda: status(fabric)["standby"].get("syncedAtMs"), what="a new standby", timeout_s=300)


def test_a_released_snapshot_is_restored_from_only_its_bucket(fabric: LocalFabric, tmp_path: Path) -> None:
    golden, objects = Path(__file__).parents[1] / "golden/snapshots/external", s3.MemoryObjects()
    objects.stored = {str(path.relative_to(golden)): path.read_bytes() for path in golden.glob("*/*/*/*")}
    released, before = min(golden.glob("*/*/roots/*")).name[20:32], dict(objects.stored)
    keys = f"AWS_ACCESS_KEY_ID={s3.KEY_ID}\nAWS_SECRET_ACCESS_KEY=x\nPASSWORD='correct horse battery staple'"
    (tmp_path / "s3.env").write_text(keys)

    def restore(snapshot: str, *flags: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        bucket = ("s3://backups", "--endpoint", location.endpoint, "--credentials-file", str(tmp_path / "s3.env"))
        return fabric.ctl("backup", "restore", *bucket, snapshot, "--as", "found", *flags, check=check)

    def stall_the_node(verb: str, name: str) -> None:
        if verb == "get" and "/packs/" in name and next(pack_reads) > 1:  # the command reads the file list twice
            raise OSError

    with s3.served(objects) as location:
        assert "does not exist" in restore(released, "--node", "absent", check=False).stderr
        assert "import-" not in fabric.ctl("get", "secrets").stdout
        pack_reads, objects.before = itertools.count(), stall_the_node
        assert "is not finished" in restore(released, "--size", "32Mi", "--timeout", "1ms", check=False).stderr
        objects.before = lambda verb, name: None
        fabric.wait_for(lambda: status(fabric, "found")["phase"] == "Ready", what="the restore", timeout_s=180)
        assert "volume/found restored" in restore(released, *TIMEOUT).stdout
        assert "add --yes" in restore(released, check=False).stderr
        fabric.ctl("cp", "volume/found:/note", str(tmp_path / "note"))
        assert (tmp_path / "note").read_text() == "released"
        assert "import-" not in fabric.ctl("get", "secrets").stdout + fabric.ctl("get", "volumesnapshots").stdout
        fabric.ctl("delete", "volume", "found", "--wait", *TIMEOUT)
    assert objects.stored == before


def test_a_drain_moves_the_database_and_loses_no_committed_row(fabric: LocalFabric) -> None:
    """The last test: what is written during a drain has a copy on one node only."""
    source = status(fabric)["node"]
    query(
        fabric,
        "db",
        "select count(pg_terminate_backend(pid, 60000)) from pg_stat_activity where application_name = 'pgbench'",
    )
    apply(fabric, "Volume", "db", {"snapshots": {"maxPause": "60s"}, "standby": {}})
    fabric.ctl("apply", "-f", "-", stdin=fabric.ctl("get", "volume", "db", "-o", "yaml").stdout)
    fabric.wait_for(lambda: status(fabric)["standby"].get("syncedAtMs"), what="its standby", timeout_s=300)
    before, standby_uid = transactions(fabric), status(fabric, status(fabric)["standby"]["copy"])["uid"]
    with pgbench(fabric) as load:
        drained = fabric.ctl("drain", source, *TIMEOUT)
        summary = load.communicate(timeout=120)[0]
    committed = int(re.search(r"actually processed: (\d+)", summary)[1])
    assert (status(fabric)["node"] != source, status(fabric)["uid"]) == (True, standby_uid)
    # A client whose connection broke during its commit does not know the outcome.
    assert before + committed <= transactions(fabric) <= before + committed + CLIENTS
    assert status(fabric)["transfer"]["pauseMs"] > 0
    assert re.search(rf"db moved from {source} to n\d; replicas paused for \d", drained.stdout)
