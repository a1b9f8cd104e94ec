"""`cloudlessctl cluster`: what it prints and sends, backups as files, and what the doctor finds."""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import json
import os
import stat
import textwrap
from collections.abc import Iterator
from pathlib import Path

import pytest

from cloudless import build
from cloudless.backups import file_format as backup
from cloudless.backups import recovery
from cloudless.contexts import Contexts
from cloudless.ctl.main import run
from cloudless.errors import Unavailable
from cloudless.testing.ctl import Ctl, context_of
from cloudless.testing.fake_control import FakeControl


def lines(text: str) -> str:
    return textwrap.dedent(text).lstrip("\n")


def backup_bytes(state: bytes = b"state" * 5000) -> bytes:
    info = backup.BackupInfo("test", 42, 7, hashlib.sha256(state).hexdigest(), 1_800_000_000_000, "0.1.0", 2, "raft")
    return b"".join(backup.pieces(info, state, {"ca/root.pem": b"root", "tokens.key": b"key"}))


# status and members


def test_status_shows_the_coordinators(ctl: Ctl) -> None:
    shown = ctl("cluster", "status")
    assert shown.code == 0
    assert "Leader:          c1\n" in shown.out
    assert shown.out.endswith(
        lines("""
        COORDINATOR   ROLE     BEHIND   LAST CONTACT   ROUND TRIP   VERSION   ADDRESS
        c1 *          leader   0        -              -            0.1.0     c1.test:8443
        c2            voter    0        0s ago         1.4 ms       0.1.0     c2.test:8443
        c3            voter    0        0s ago         1.4 ms       0.1.0     c3.test:8443
        """)
    )
    assert json.loads(ctl("cluster", "status", "-o", "json").out)["coordinators"][0]["role"] == "leader"


def test_status_without_a_leader_reports_that_writes_are_blocked(ctl: Ctl, control: FakeControl) -> None:
    control.cluster.leader = ""
    assert "no writes until a majority" in ctl("cluster", "status").out
    control.cluster.engine = "etcd"
    assert "no writes until etcd answers" in ctl("cluster", "status").out


@pytest.mark.parametrize("words", [("get", "nodes", "--stale"), ("--stale", "get", "nodes")])
def test_stale_reads_need_no_leader(ctl: Ctl, control: FakeControl, words: tuple[str, ...]) -> None:
    assert ctl(*words).code == 0
    assert ctl("get", "nodes").code == 0
    asked = [metadata.get("cloudless-consistency") for method, _, metadata in control.calls if method == "ListNodes"]
    assert asked == ["stale", None]


def test_add_prints_the_token_alone_on_stdout(ctl: Ctl) -> None:
    made = ctl("cluster", "add", "c4")
    assert (made.code, made.out) == (0, "a.b.c\n")
    assert "admits coordinator c4, once" in made.err
    assert "deployments/install --role coordinator --name c4 --join-token-file FILE" in made.err
    assert json.loads(ctl("cluster", "add", "c5", "-o", "json").out)["jwt"] == "a.b.c"
    refused = ctl("cluster", "add", "c1")
    assert refused.code != 0
    assert "member already" in refused.err


def test_remove_promote_and_transfer(ctl: Ctl, control: FakeControl) -> None:
    control.cluster.roles["c4"] = "learner"
    assert ctl("cluster", "promote", "c4").out == "coordinator/c4 is a voter\n"
    assert ctl("cluster", "transfer-leader", "c3").out == "coordinator/c3 is the leader\n"
    assert ctl("cluster", "transfer-leader").out == "coordinator/c2 is the leader\n"
    assert ctl("cluster", "remove", "c4").out == "coordinator/c4 removed\n"
    assert "there is no coordinator c4" in ctl("cluster", "remove", "c4").err


# backup and restore


def test_backup_writes_one_checked_private_file(ctl: Ctl, control: FakeControl, tmp_path: Path) -> None:
    control.cluster.backup = backup_bytes()
    path = tmp_path / "fabric.backup"
    made = ctl("cluster", "backup", str(path))
    assert made.code == 0, made.err
    assert made.out.startswith(f"{path}: entry 42 of test, {len(control.cluster.backup)} bytes, state ")
    assert path.read_bytes() == control.cluster.backup
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    again = ctl("cluster", "backup", str(path))
    assert again.code != 0
    assert "--force" in again.err
    assert ctl("cluster", "backup", "--force", str(path)).code == 0


@pytest.mark.parametrize("damage", ["cut", "altered", "broken off"])
def test_a_backup_that_arrives_damaged_leaves_no_file(
    ctl: Ctl, control: FakeControl, tmp_path: Path, damage: str
) -> None:
    good = backup_bytes()
    control.cluster.backup = {"cut": good[:-1], "altered": good[:900] + b"!" + good[901:], "broken off": good}[damage]
    control.cluster.break_after = 3000 if damage == "broken off" else -1
    folder = tmp_path / "backups"
    folder.mkdir()
    failed = ctl("cluster", "backup", str(folder / "fabric.backup"))
    assert failed.code != 0
    assert failed.err.startswith("error: ")
    assert list(folder.iterdir()) == []


def test_restore_checks_and_places_the_file(ctl: Ctl, tmp_path: Path) -> None:
    path, data = tmp_path / "fabric.backup", tmp_path / "data"
    path.write_bytes(backup_bytes())
    assert "checksum verified" in ctl("cluster", "restore", str(path), "--check").out
    placed = ctl("cluster", "restore", str(path), "--data-dir", str(data))
    assert placed.code == 0, placed.err
    assert f"cloudless-coordinator --id NEW_ID --data-dir {data} --identity-trust-domain test" in placed.out
    assert (data / backup.REQUEST_FILE).read_bytes() == path.read_bytes()
    assert stat.S_IMODE(data.stat().st_mode) == 0o700
    again = ctl("cluster", "restore", str(path), "--data-dir", str(data))
    assert again.code != 0


@contextlib.contextmanager
def forbidden(path: Path) -> Iterator[None]:
    """Denies access to the path. Root can access any path, so it switches to another user meanwhile."""
    me = os.geteuid()
    path.chmod(0)
    if me == 0:
        os.seteuid(65_534)
    try:
        yield
    finally:
        os.seteuid(me)
        path.chmod(0o700)


def test_unusable_backup_files_are_not_internal_errors(ctl: Ctl, tmp_path: Path) -> None:
    path = tmp_path / "fabric.backup"
    path.write_bytes(backup_bytes())
    assert ctl("cluster", "restore", str(path), "--check").code == 0
    with forbidden(path):
        unreadable = ctl("cluster", "restore", str(path), "--check")
    assert (unreadable.code, unreadable.out) == (1, "")
    assert unreadable.err.startswith(f"error: permission denied for {path}\nhint: run as a user with access")
    below_a_file = ctl("cluster", "restore", str(path), "--data-dir", str(path / "data"))
    assert (below_a_file.code, below_a_file.out) == (1, "")
    assert below_a_file.err == f"error: {path} already exists\nhint: choose another path, or move it away\n"


def test_recover_writes_a_request_for_a_stopped_coordinator(ctl: Ctl, tmp_path: Path) -> None:
    data = tmp_path / "data"
    nowhere = ctl("cluster", "recover", "--data-dir", str(data))
    assert nowhere.code == 3
    assert "contains no coordinator log\nhint: run this on the coordinator's machine" in nowhere.err
    (data / "log" / "wal").mkdir(parents=True)
    (data / "log" / "wal" / "1.wal").touch()
    with forbidden(data):
        assert "permission denied for" in ctl("cluster", "recover", "--data-dir", str(data)).err
    with (data / backup.LOCK_FILE).open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        running = ctl("cluster", "recover", "--data-dir", str(data))
        assert running.code == 1
        assert "hint: stop it first: sudo systemctl stop cloudless-coordinator" in running.err
    assert not (data / recovery.REQUEST_FILE).exists()
    done = ctl("cluster", "recover", "--data-dir", str(data))
    assert done.code == 0, done.err
    assert "start it now" in done.out
    assert (data / recovery.REQUEST_FILE).exists()


@pytest.mark.parametrize("at", [0, 20, 300, 20_000, -1])
def test_restore_rejects_a_damaged_backup_and_leaves_the_directory_empty(ctl: Ctl, tmp_path: Path, at: int) -> None:
    good = backup_bytes()
    flipped = bytearray(good)
    flipped[at] ^= 1
    for bad in (bytes(flipped), good[:at]):
        path, data = tmp_path / "fabric.backup", tmp_path / "data"
        path.write_bytes(bad)
        refused = ctl("cluster", "restore", str(path), "--data-dir", str(data))
        assert refused.code != 0
        assert "nothing was restored from this one" in refused.err
        assert not data.exists() or not list(data.iterdir())


def test_restore_needs_a_file_and_one_of_two_flags(ctl: Ctl, tmp_path: Path) -> None:
    assert "exactly one of --data-dir and --check" in ctl("cluster", "restore", "x").err
    missing = ctl("cluster", "restore", str(tmp_path / "nothing"), "--check")
    assert missing.code != 0
    assert "nothing" in missing.err


def test_stale_backup_comes_from_the_most_up_to_date_coordinator(ctl: Ctl, tmp_path: Path) -> None:
    with several(ctl, tmp_path) as controls:
        for number, control in enumerate(controls.values()):
            control.cluster.leader = ""
            control.cluster.backup = backup_bytes(b"state %d" % number)
        controls["c3"].__exit__()
        controls["c2"].cluster.applied = 10**6
        path = tmp_path / "survivor.backup"
        code, _ = doctor(ctl, str(path), words=("cluster", "backup", "--stale"))
        assert code == 0
        assert path.read_bytes() == controls["c2"].cluster.backup


def test_cluster_commands_print_json_and_yaml(ctl: Ctl, control: FakeControl, tmp_path: Path) -> None:
    def data(*words: str) -> dict:
        shown = ctl("cluster", *words, "-o", "json")
        assert shown.code == 0, shown.err
        return json.loads(shown.out)

    control.cluster.roles["c4"] = "learner"
    assert data("promote", "c4") == {"id": "c4", "role": "voter"}
    assert data("transfer-leader") == {"id": "c2", "role": "leader"}
    assert data("remove", "c4") == {"id": "c4", "role": "removed"}
    assert ctl("cluster", "remove", "c3", "-o", "xml").code == 2
    assert "c3" in control.cluster.roles, "a usage error changes nothing"

    control.cluster.backup = backup_bytes()
    path, folder = tmp_path / "fabric.backup", tmp_path / "data"
    info = data("backup", str(path))
    assert (info["path"], info["index"], info["trustDomain"]) == (str(path), 42, "test")
    assert info["bytes"] == len(control.cluster.backup)
    assert data("restore", str(path), "--check") == info
    assert data("restore", str(path), "--data-dir", str(folder)) == info | {"dataDir": str(folder)}


# doctor


@contextlib.contextmanager
def several(ctl: Ctl, tmp_path: Path, count: int = 3) -> Iterator[dict[str, FakeControl]]:
    """This many coordinators with their own addresses. The context names only the first."""
    with contextlib.ExitStack() as stack:
        controls = {f"c{n}": stack.enter_context(FakeControl()) for n in range(1, count + 1)}
        for name, control in controls.items():
            control.cluster.asked = name
            control.cluster.roles = {each: "leader" if each == "c1" else "voter" for each in controls}
            control.cluster.addresses = {each: other.address for each, other in controls.items()}
        Contexts().merge(context_of(controls["c1"])).save(ctl.config)
        yield controls


def doctor(ctl: Ctl, *flags: str, words: tuple[str, ...] = ("cluster", "doctor")) -> tuple[int, str]:
    """Asks over real channels, each coordinator at its own address."""
    import io
    from contextlib import redirect_stdout

    import grpc

    out = io.StringIO()
    with redirect_stdout(out):
        code = run([*words, *flags], ctl.app(open_channel=grpc.insecure_channel))
    return code, out.getvalue()


def test_status_comes_from_the_leader(ctl: Ctl, tmp_path: Path) -> None:
    with several(ctl, tmp_path) as controls:
        for control in controls.values():
            control.cluster.leader = "c2"
        code, out = doctor(ctl, words=("cluster", "status"))
        assert code == 0
        assert "Coordinator:     c2" in out
        code, out = doctor(ctl, words=("cluster", "status", "--stale"))
        assert "Coordinator:     c1" in out
        controls["c2"].fail("GetStatus", Unavailable("gone"), times=100)
        code, out = doctor(ctl, words=("cluster", "status"))
        assert (code, "Coordinator:     c1" in out) == (0, True)


def test_doctor_passes_three_healthy_coordinators(ctl: Ctl, tmp_path: Path) -> None:
    with several(ctl, tmp_path) as controls:
        for control in controls.values():
            control.cluster.said["version"] = build.version()
        code, out = doctor(ctl)
        assert code == 0
        assert out.startswith("ok:       reachable: c1, c2, c3 answer\nok:       quorum: 3 of 3 voters answer")
        assert "warning" not in out
        assert "problem" not in out


@pytest.mark.parametrize(
    ("change", "level", "words"),
    [
        ({"leader": ""}, "warning", "c2 reports none"),
        ({"state_hash": "ff"}, "problem", "different states"),
        ({"applied": -20_000}, "warning", "entries behind"),
        ({"clock_offset_ms": 60_000}, "warning", "clocks differ by 1m"),
    ],
)
def test_doctor_reports_differences_between_coordinators(
    ctl: Ctl, tmp_path: Path, change: dict, level: str, words: str
) -> None:
    with several(ctl, tmp_path) as controls:
        for name, value in change.items():
            setattr(controls["c2"].cluster, name, value)
        code, out = doctor(ctl)
        line = next(line for line in out.splitlines() if words in line)
        assert line.startswith(level)
        assert code == int(level == "problem")


def test_doctor_reports_unreachable_coordinators_and_quorum(ctl: Ctl, tmp_path: Path) -> None:
    with several(ctl, tmp_path) as controls:
        controls["c3"].__exit__()
        code, out = doctor(ctl)
        assert code == 1
        assert f"problem:  reachable: c3: no coordinator answers at {controls['c3'].address}" in out
        assert "one more loss stops writes" in out
        controls["c2"].__exit__()
        code, out = doctor(ctl)
        assert code == 1
        assert "problem:  quorum: 1 of 3 voters answer, 2 are needed" in out


def test_the_doctor_counts_voters_and_versions(ctl: Ctl, tmp_path: Path) -> None:
    with several(ctl, tmp_path, 2) as controls:
        for control in controls.values():
            control.cluster.versions = {"c2": "0.2.0"}
        code, out = doctor(ctl)
        assert code == 0
        assert "an even number of voters adds no fault tolerance" in out
        assert "version skew: c1 runs 0.1.0; c2 runs 0.2.0" in out
        assert "finish the upgrade" in out


def test_doctor_prints_json_and_exits_1_when_no_coordinator_responds(ctl: Ctl, control: FakeControl) -> None:
    found = json.loads(ctl("cluster", "doctor", "-o", "json").out)
    assert {finding["check"] for finding in found} >= {"reachable", "quorum", "leader"}
    control.__exit__()
    code, out = doctor(ctl, "-o", "json")
    assert code == 1
    assert json.loads(out)[0]["level"] == "problem"
