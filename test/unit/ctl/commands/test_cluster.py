"""`cloudlessctl cluster`: what it prints and sends, backups as files, and what the doctor finds."""

from __future__ import annotations

import contextlib
import dataclasses
import fcntl
import hashlib
import json
import os
import re
import stat
import textwrap
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import jwt
import pytest

from cloudless import build
from cloudless.backups.control_plane import file_format as backup
from cloudless.backups.control_plane import recovery
from cloudless.contexts import Contexts
from cloudless.errors import Unavailable
from cloudless.testing.control import NOW_MS, Control
from cloudless.testing.ctl import Ctl, context_of
from cloudless.testing.waiting import until


def coordinators(count: int) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("control", [count], indirect=True)


def reports(control: Control, member: str, **fields: Any) -> None:
    """Overrides fields of the member's status."""
    control.start()
    control.proxies[member].alter("GetStatus", lambda status: [setattr(status, *each) for each in fields.items()])


def lines(text: str) -> str:
    return textwrap.dedent(text).lstrip("\n")


def backup_bytes(state: bytes = b"state" * 5000) -> bytes:
    info = backup.BackupInfo("test", 42, 7, hashlib.sha256(state).hexdigest(), 1_800_000_000_000, "0.1.0", 2, "raft")
    return b"".join(backup.pieces(info, state, {"ca/root.pem": b"root", "tokens.key": b"key"}))


# status and members


@coordinators(3)
def test_status_shows_the_coordinators(ctl: Ctl, control: Control) -> None:
    def fix_measurements(status: Any) -> None:
        for view in status.coordinators[1:]:
            view.match_index, view.contact_age_ms, view.round_trip_us = status.last_index, 20, 1_420

    control.proxy.alter("GetStatus", fix_measurements)
    shown = ctl("cluster", "status")
    assert shown.code == 0
    assert "Leader:          c1\n" in shown.out
    header, *rows = (re.sub("  +", "|", line) for line in shown.out.splitlines()[-4:])
    assert header == "COORDINATOR|ROLE|BEHIND|LAST CONTACT|ROUND TRIP|VERSION|ADDRESS"
    ends = [f"{build.version()}|{member.api_address}" for member in control.start().members.values()]
    assert rows == [
        f"c1 *|leader|0|-|-|{ends[0]}",
        f"c2|voter|0|0s ago|1.4 ms|{ends[1]}",
        f"c3|voter|0|0s ago|1.4 ms|{ends[2]}",
    ]
    assert json.loads(ctl("cluster", "status", "-o", "json").out)["coordinators"][0]["role"] == "leader"


@coordinators(2)
def test_status_without_a_leader_reports_that_writes_are_blocked(ctl: Ctl, control: Control) -> None:
    control.settings["store__raft__election_ms"] = 250
    control.kill("c2")
    until(lambda: not control.first.store.leader_id)
    assert "no writes until a majority" in ctl("cluster", "status").out
    reports(control, "c1", store_engine="etcd")
    assert "no writes until etcd answers" in ctl("cluster", "status").out


@pytest.mark.parametrize("words", [("get", "nodes", "--stale"), ("--stale", "get", "nodes")])
def test_stale_reads_need_no_leader(ctl: Ctl, control: Control, words: tuple[str, ...]) -> None:
    assert ctl(*words).code == 0
    assert ctl("get", "nodes").code == 0
    asked = [
        metadata.get("cloudless-consistency") for method, _, metadata in control.proxy.calls if method == "ListNodes"
    ]
    assert asked == ["stale", None]


def test_add_prints_the_token_alone_on_stdout(ctl: Ctl, control: Control) -> None:
    def admitted(token: str) -> str:
        return control.tokens[jwt.decode(token, options={"verify_signature": False})["jti"]].coordinator_id

    made = ctl("cluster", "add", "c4")
    assert (made.code, [admitted(line) for line in made.out.splitlines()]) == (0, ["c4"])
    assert "admits coordinator c4, once" in made.err
    assert "deployments/install --role coordinator --name c4 --join-token-file FILE" in made.err
    assert admitted(json.loads(ctl("cluster", "add", "c5", "-o", "json").out)["jwt"]) == "c5"
    refused = ctl("cluster", "add", "c1")
    assert refused.code != 0
    assert "a coordinator c1 exists; an id is used once" in refused.err


@coordinators(3)
def test_remove_promote_and_transfer(ctl: Ctl, control: Control) -> None:
    assert ctl("cluster", "promote", "c3").out == "coordinator/c3 is a voter\n"
    assert [request.id for request in control.proxy.requests("PromoteCoordinator")] == ["c3"]
    assert ctl("cluster", "remove", "c3").out == "coordinator/c3 removed\n"
    assert ctl("cluster", "transfer-leader").out == "coordinator/c2 is the leader\n"
    assert ctl("cluster", "transfer-leader", "c1").out == "coordinator/c1 is the leader\n"
    assert "coordinator c4 does not exist" in ctl("cluster", "remove", "c4").err


def test_a_slow_transfer_to_any_coordinator_is_sent_only_once(ctl: Ctl, control: Control) -> None:
    """The new leader would obey a second request by giving the leadership back."""
    proxies = (control.proxy, control.add_proxy("second"))
    for proxy in proxies:
        proxy.stall("TransferLeadership")
    addresses = tuple(proxy.address for proxy in proxies)
    Contexts().merge(dataclasses.replace(context_of(control), coordinators=addresses)).save(ctl.config)
    assert ctl("cluster", "transfer-leader", "--request-timeout", "2s").code == 6
    assert until(lambda: sum(len(proxy.requests("TransferLeadership")) for proxy in proxies)) == 1


# backup and restore


def backup_sent(control: Control, member: str = "c1") -> bytearray:
    """Collects the bytes that the member sends from now on."""
    sent = bytearray()
    control.proxies[member].alter("Backup", lambda part: sent.extend(part.data))
    return sent


def backup_index(control: Control) -> int:
    return next(event.index for event in control.events if event.type == "security.backup_taken")


def test_backup_writes_one_checked_private_file(ctl: Ctl, control: Control, tmp_path: Path) -> None:
    sent = backup_sent(control)
    path = tmp_path / "fabric.backup"
    made = ctl("cluster", "backup", str(path))
    assert made.code == 0, made.err
    assert made.out.startswith(f"{path}: entry {backup_index(control)} of test, {len(sent)} bytes, state ")
    assert path.read_bytes() == sent
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    again = ctl("cluster", "backup", str(path))
    assert again.code != 0
    assert "--force" in again.err
    assert ctl("cluster", "backup", "--force", str(path)).code == 0


@pytest.mark.parametrize("damage", ["cut", "altered", "broken off"])
def test_a_backup_that_arrives_damaged_leaves_no_file(ctl: Ctl, control: Control, tmp_path: Path, damage: str) -> None:
    def spoil(part: Any) -> None:
        part.data = part.data[:-1] + (bytes([part.data[-1] ^ 1]) if damage == "altered" else b"")

    control.proxy.alter("Backup", spoil)
    if damage == "broken off":
        control.proxy.fail("Backup", Unavailable("connection reset"), after=1, times=100)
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


@coordinators(3)
def test_stale_backup_comes_from_the_most_up_to_date_coordinator(ctl: Ctl, control: Control, tmp_path: Path) -> None:
    control.kill("c3")
    reports(control, "c1", leader_id="")
    reports(control, "c2", leader_id="", applied_index=10**6)
    path, sent = tmp_path / "survivor.backup", backup_sent(control, "c2")
    assert ctl("cluster", "backup", "--stale", str(path)).code == 0
    assert path.read_bytes() == sent


@coordinators(3)
def test_cluster_commands_print_json_and_yaml(ctl: Ctl, control: Control, tmp_path: Path) -> None:
    def data(*words: str) -> dict:
        shown = ctl("cluster", *words, "-o", "json")
        assert shown.code == 0, shown.err
        return json.loads(shown.out)

    sent = backup_sent(control)
    path, folder = tmp_path / "fabric.backup", tmp_path / "data"
    info = data("backup", str(path))
    assert (info["path"], info["index"], info["trustDomain"]) == (str(path), backup_index(control), "test")
    assert info["bytes"] == len(sent)
    assert data("restore", str(path), "--check") == info
    assert data("restore", str(path), "--data-dir", str(folder)) == info | {"dataDir": str(folder)}

    # Last, because a new leader's own writes would come between a backup's event and its snapshot.
    assert data("promote", "c3") == {"id": "c3", "role": "voter"}
    assert ctl("cluster", "remove", "c3", "-o", "xml").code == 2
    assert not control.first.state.coordinators["c3"].removed, "a usage error changes nothing"
    assert data("remove", "c3") == {"id": "c3", "role": "removed"}
    assert data("transfer-leader") == {"id": "c2", "role": "leader"}


# doctor


def doctor(ctl: Ctl, *flags: str, words: tuple[str, ...] = ("cluster", "doctor")) -> tuple[int, str]:
    shown = ctl(*words, *flags)
    return shown.code, shown.out


@coordinators(3)
def test_status_comes_from_the_leader(ctl: Ctl, control: Control) -> None:
    assert ctl("cluster", "transfer-leader", "c2").code == 0
    until(lambda: control.first.store.leader_id == "c2")
    code, out = doctor(ctl, words=("cluster", "status"))
    assert code == 0
    assert "Coordinator:     c2" in out
    code, out = doctor(ctl, words=("cluster", "status", "--stale"))
    assert "Coordinator:     c1" in out
    control.proxies["c2"].fail("GetStatus", Unavailable("gone"), times=100)
    code, out = doctor(ctl, words=("cluster", "status"))
    assert (code, "Coordinator:     c1" in out) == (0, True)


@coordinators(3)
def test_doctor_passes_three_healthy_coordinators(ctl: Ctl, control: Control) -> None:
    def on_its_own_machine(status: Any) -> None:
        status.machine_id, status.recovery_key_file = status.coordinator_id, ""
        status.data_free_bytes = status.data_total_bytes = 10**11
        status.backup_copies.add(place="disk", current_at_ms=NOW_MS, fabric_changed_at_ms=2 * NOW_MS)

    control.start()
    for proxy in control.proxies.values():
        proxy.alter("GetStatus", on_its_own_machine)
    code, out = doctor(ctl)
    assert code == 0
    assert out.startswith("ok:       reachable: c1, c2, c3 answer\nok:       quorum: 3 of 3 voters answer")
    assert "warning" not in out
    assert "problem" not in out


@coordinators(2)
def test_doctor_reports_differences_between_coordinators(ctl: Ctl, control: Control) -> None:
    reports(control, "c1", applied_index=5, state_hash="00")
    for change, level, words in (
        ({"leader_id": ""}, "warning", "c2 reports none"),
        ({"state_hash": "ff"}, "problem", "different states"),
        ({"applied_index": -20_000}, "warning", "entries behind"),
        ({"wall_clock_ms": NOW_MS + 60_000}, "warning", "clocks differ by 1m"),
    ):
        reports(control, "c2", **{"applied_index": 5, "state_hash": "00", **change})
        code, out = doctor(ctl)
        assert [line.partition(":")[0] for line in out.splitlines() if words in line] == [level], out
        assert code == int(level == "problem"), out


@coordinators(3)
def test_doctor_reports_unreachable_coordinators_and_quorum(ctl: Ctl, control: Control) -> None:
    address = control.start().members["c3"].api_address
    control.kill("c3")
    code, out = doctor(ctl)
    assert code == 1
    assert f"problem:  reachable: c3: no coordinator answers at {address}" in out
    assert "one more loss stops writes" in out
    control.proxies["c2"].stop()
    code, out = doctor(ctl)
    assert code == 1
    assert "problem:  quorum: 1 of 3 voters answer, 2 are needed" in out


@coordinators(2)
def test_the_doctor_counts_voters_and_versions(ctl: Ctl, control: Control) -> None:
    control.start()
    for proxy in control.proxies.values():
        proxy.alter("GetStatus", lambda status: setattr(status.coordinators[1].coordinator, "version", "99.0.0"))
    code, out = doctor(ctl)
    assert code == 0
    assert "an even number of voters adds no fault tolerance" in out
    assert f"version skew: c1 runs {build.version()}; c2 runs 99.0.0" in out
    assert "finish the upgrade" in out


def test_doctor_prints_json_and_exits_1_when_no_coordinator_responds(ctl: Ctl, control: Control) -> None:
    found = json.loads(ctl("cluster", "doctor", "-o", "json").out)
    assert {finding["check"] for finding in found} >= {"reachable", "quorum", "leader"}
    control.kill("c1")
    code, out = doctor(ctl, "-o", "json")
    assert code == 1
    assert json.loads(out)[0]["level"] == "problem"
