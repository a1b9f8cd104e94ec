"""The findings and remedies of `cloudlessctl cluster doctor` for members, disks, backups and the CA."""

from __future__ import annotations

import dataclasses
import json
from pathlib import Path
from typing import Any

import pytest

from cloudless import __version__
from cloudless.contexts import Contexts
from cloudless.coordinator.core.commands import NoOp
from cloudless.ctl.commands.doctor import command as doctor
from cloudless.testing.control import NOW_MS, Control
from cloudless.testing.ctl import Ctl, context_of

HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS
WELL = {
    "data_free_bytes": 50 * 10**9,
    "data_total_bytes": 100 * 10**9,
    "backup_interval_ms": 12 * HOUR_MS,
    "last_backup_at_ms": NOW_MS - 3 * HOUR_MS,
    "machine_id": "nas",
    "recovery_key_file": "",
    "fabric_changed_at_ms": 0,
    "backup_copies": [{"place": place, "current_at_ms": NOW_MS - 3 * HOUR_MS} for place in ("disk", "bucket")],
    "authority_expires_at_ms": NOW_MS + 700 * DAY_MS,
}


def reports(control: Control, **fields: Any) -> None:
    """Overrides the fields of the status that depend on the machine, its history or its release. None omits one."""

    def change(status: Any) -> None:
        for name in WELL | fields:
            status.ClearField(name)
        status.MergeFrom(type(status)(**WELL | fields))

    control.proxy.alter("GetStatus", change)


@pytest.fixture(autouse=True)
def _well(control: Control) -> None:
    reports(control)


def findings(control: Control, tmp_path: Path, *words: str) -> dict[str, dict[str, str]]:
    """The doctor's findings, keyed by check."""
    shown = Ctl(control, tmp_path)(*(words or ("cluster", "doctor")), "-o", "json")
    return {finding["check"]: finding for finding in json.loads(shown.out)}


def test_healthy_cluster_has_no_findings(control: Control, tmp_path: Path) -> None:
    found = findings(control, tmp_path)
    assert {found[name]["level"] for name in ("disk", "backups", "authority")} == {"ok"}
    assert found["disk"]["text"] == "50.0 GB or more is free for each log"
    assert found["backups"]["text"] == "the latest backup is 3h old, in the external bucket"
    assert "members" not in found


def test_values_that_an_older_coordinator_omits_cause_no_finding(control: Control, tmp_path: Path) -> None:
    reports(control, **dict.fromkeys(WELL))
    assert not {"disk", "backups", "authority", "members"} & set(findings(control, tmp_path))


@pytest.mark.parametrize(
    ("said", "check", "level", "text", "remedy"),
    [
        ({"data_free_bytes": 1_500_000_000}, "disk", "warning", "c1 has 1.5 GB left for its log", "free space"),
        ({"data_free_bytes": 3_000_000}, "disk", "problem", "c1 has 3 MB left for its log", "accepts no writes"),
        (
            {"last_backup_at_ms": 0, "backup_failure": "no room"},
            "backups",
            "warning",
            "c1 has no backup: no room",
            "backup save-fabric FILE",
        ),
        (
            {"last_backup_at_ms": NOW_MS - 13 * HOUR_MS, "backup_failure": "no room"},
            "backups",
            "warning",
            "the latest backup of c1 is 13h old: no room",
            "retries automatically",
        ),
        (
            {"last_backup_at_ms": NOW_MS - 4 * DAY_MS},
            "backups",
            "warning",
            "the latest backup of c1 is 4d old, but one is due every 12h",
            "look for `backup` in its log",
        ),
        (
            {"authority_expires_at_ms": NOW_MS + 89 * DAY_MS},
            "authority",
            "warning",
            "the issuing certificate of c1 expires in 89d; no certificate outlives it",
            "put root.key back",
        ),
        (
            {"authority_expires_at_ms": NOW_MS - 1},
            "authority",
            "problem",
            "the issuing certificate of c1 has expired: it cannot issue certificates",
            "put root.key back",
        ),
    ],
)
def test_doctor_reports_the_problems_of_one_coordinator(
    control: Control, tmp_path: Path, said: dict[str, Any], check: str, level: str, text: str, remedy: str
) -> None:
    reports(control, **said)
    found = findings(control, tmp_path)[check]
    assert (found["level"], found["text"]) == (level, text)
    assert remedy in found["remedy"]


def test_doctor_reports_assignments_newer_than_the_log(control: Control, tmp_path: Path) -> None:
    control.add_node("n1", revision=900)
    control.add_node("n2", revision=control.revision + 10)
    for _ in range(10):  # the log passes the assignments of n2
        control.propose(NoOp())
    assert [event.resource for event in control.events if event.type == "cluster.set_back"] == ["node/n1", "node/n2"]
    found = findings(control, tmp_path)["nodes' work"]
    assert (found["level"], found["text"]) == (
        "problem",
        "the coordinators' log was rolled back: updates are ignored by node/n1",
    )
    assert "backup restore-quorum" in found["remedy"]
    reports(control, applied_index=1_000_000_900)  # the coordinators were recovered
    assert "nodes' work" not in findings(control, tmp_path)


@pytest.mark.parametrize(
    ("engine", "remedy"), [("raft", "majority of the voters"), ("etcd", "etcdctl endpoint status")]
)
def test_no_leader_remedy_depends_on_the_store_engine(
    control: Control, tmp_path: Path, engine: str, remedy: str
) -> None:
    reports(control, store_engine=engine, leader_id="")
    found = findings(control, tmp_path)["leader"]
    assert found["level"] == "problem"
    assert remedy in found["remedy"]


def test_a_small_empty_disk_is_not_reported_as_nearly_full(control: Control, tmp_path: Path) -> None:
    reports(control, data_free_bytes=900_000_000, data_total_bytes=8 * 10**9)
    assert findings(control, tmp_path)["disk"]["level"] == "ok"


def test_a_backup_on_the_only_disk_is_a_warning_and_no_failure(control: Control, tmp_path: Path) -> None:
    control.add_node("n1")
    reports(control, backup_copies=[{"place": "disk", "current_at_ms": NOW_MS}])
    shown = Ctl(control, tmp_path)("doctor")
    assert shown.code == 0
    (line,) = (line for line in shown.out.splitlines() if "backups:" in line)
    assert line.startswith("warning:  backups: every backup is on the coordinator's own machine")


@pytest.mark.parametrize(
    ("role", "text"),
    [
        ("learner", "c4 was admitted 2h ago and is not a voter yet, 0 entries behind"),
        ("", "c4 was admitted 2h ago and never joined"),
    ],
)
def test_doctor_reports_an_admitted_member_that_is_not_a_voter(
    control: Control, tmp_path: Path, role: str, text: str
) -> None:
    def admit(status: Any) -> None:
        status.coordinators.add(
            role=role, match_index=status.last_index, coordinator={"id": "c4", "joined_at_ms": NOW_MS}
        )

    control.proxy.alter("GetStatus", admit)
    control.start()
    control.advance(60_000)
    assert "members" not in findings(control, tmp_path), "a member that joined recently is not reported"
    control.advance(2 * HOUR_MS - 60_000)
    found = findings(control, tmp_path)["members"]
    assert (found["level"], found["text"]) == ("warning", text)
    assert "cloudlessctl cluster remove c4" in found["remedy"]


@pytest.mark.parametrize(
    ("agent", "remedy"),
    [
        ("0.0.9", "install the coordinators' version"),
        (f"{__version__}+0badc0de", "install the coordinators' version"),  # another build of the same release
        ("99.0.0", "upgrade the coordinators first"),
    ],
)
def test_an_agent_of_another_build_is_version_skew(control: Control, tmp_path: Path, agent, remedy) -> None:
    def add_node(name: str, version: str) -> None:
        control.add_node(name)
        with control.node(name) as node:
            node.device.agent_version = version

    version = f"{__version__}+12345678"
    reports(
        control, version=version, coordinators=[{"role": "leader", "coordinator": {"id": "c1", "version": version}}]
    )
    add_node("same", version)
    add_node("odd", "?")
    assert findings(control, tmp_path, "doctor")["versions"]["level"] == "ok"
    add_node("pi", agent)
    found = findings(control, tmp_path, "doctor")
    assert "versions" not in found
    assert found["agents"]["text"] == f"version skew: pi runs {agent}, and the coordinators {version}"
    assert remedy in found["agents"]["remedy"]


def test_a_cloudlessctl_of_another_release_is_version_skew(control: Control, tmp_path: Path) -> None:
    reports(control, version="0.1.0+12345678")
    found = findings(control, tmp_path, "doctor")
    assert "versions" not in found
    assert found["cloudlessctl"]["text"].startswith("version skew: cloudlessctl is")
    assert found["cloudlessctl"]["remedy"] == "upgrade the coordinators"


@pytest.mark.soak
@pytest.mark.parametrize("control", [4], indirect=True)
def test_quorum_findings_for_four_voters(ctl: Ctl, control: Control, monkeypatch: pytest.MonkeyPatch) -> None:
    def quorum() -> dict[str, str]:
        found = json.loads(ctl("cluster", "doctor", "-o", "json").out)
        return next(each for each in found if each["check"] == "quorum")

    assert quorum()["remedy"].startswith("an even number of voters adds no fault tolerance")
    control.proxies["c4"].stop()
    found = quorum()
    assert (found["level"], found["text"]) == (
        "warning",
        "3 of 4 voters answer, 3 are needed; one more loss stops writes",
    )
    assert found["remedy"] == "bring c4 back; if permanently lost: `cloudlessctl cluster remove c4`"
    control.proxies["c3"].stop()
    control.proxies["c2"].alter("GetStatus", lambda status: setattr(status, "applied_index", 10**6))
    found = quorum()
    assert found["level"] == "problem"
    assert "stop c2, run `cloudlessctl backup restore-quorum --data-dir DIR` on its machine" in found["remedy"]
    control.proxies["c1"].stop()
    monkeypatch.setattr(doctor, "ASK_TIMEOUT_MS", 100)
    Contexts().merge(dataclasses.replace(context_of(control), coordinators=(control.proxies["c2"].address,))).save(
        ctl.config
    )
    answering = control.proxies["c2"].stall("GetStatus")
    found = quorum()
    answering.set()
    assert (found["level"], found["text"]) == (
        "problem",
        "a coordinator is running but has not seen a leader since it started",
    )
    assert "stop it, run `cloudlessctl backup restore-quorum --data-dir DIR` on its machine" in found["remedy"]
