"""The findings and remedies of `cloudlessctl cluster doctor` for members, disks, backups and the CA."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import grpc
import pytest

from cloudless import __version__
from cloudless.api.v1 import types_pb2
from cloudless.contexts import Contexts
from cloudless.ctl.commands.doctor import command as doctor
from cloudless.ctl.main import run
from cloudless.testing.ctl import Ctl, context_of
from cloudless.testing.fake_control import NOW_MS, FakeControl

HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS
WELL = {
    "data_free_bytes": 50 * 10**9,
    "data_total_bytes": 100 * 10**9,
    "backup_interval_ms": 12 * HOUR_MS,
    "last_backup_at_ms": NOW_MS - 3 * HOUR_MS,
    "machine_id": "nas",
    "backup_copies": [{"place": place, "current_at_ms": NOW_MS - 3 * HOUR_MS} for place in ("disk", "bucket")],
    "authority_expires_at_ms": NOW_MS + 700 * DAY_MS,
}


@pytest.fixture
def control() -> Iterator[FakeControl]:
    """A coordinator that reports every status field of the newest version."""
    with FakeControl() as started:
        started.cluster.said = dict(WELL)
        yield started


def findings(control: FakeControl, tmp_path: Path, *words: str) -> dict[str, dict[str, str]]:
    """The doctor's findings, keyed by check."""
    shown = Ctl(control, tmp_path)(*(words or ("cluster", "doctor")), "-o", "json")
    return {finding["check"]: finding for finding in json.loads(shown.out)}


def test_healthy_cluster_has_no_findings(control: FakeControl, tmp_path: Path) -> None:
    found = findings(control, tmp_path)
    assert {found[name]["level"] for name in ("disk", "backups", "authority")} == {"ok"}
    assert found["disk"]["text"] == "50.0 GB or more is free for each log"
    assert found["backups"]["text"] == "the latest backup is 3h old, in the external bucket"
    assert "members" not in found


def test_values_that_an_older_coordinator_omits_cause_no_finding(control: FakeControl, tmp_path: Path) -> None:
    control.cluster.said = {}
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
            "cluster backup FILE",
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
    control: FakeControl, tmp_path: Path, said: dict[str, Any], check: str, level: str, text: str, remedy: str
) -> None:
    control.cluster.said.update(said)
    found = findings(control, tmp_path)[check]
    assert (found["level"], found["text"]) == (level, text)
    assert remedy in found["remedy"]


def test_doctor_reports_assignments_newer_than_the_log(control: FakeControl, tmp_path: Path) -> None:
    for node, known in (("n1", 900), ("n2", 10)):
        event = types_pb2.Event(type="cluster.set_back", resource=f"node/{node}", metadata={"known": str(known)})
        control.events.append(event)
    control.cluster.applied = 20
    found = findings(control, tmp_path)["nodes' work"]
    assert (found["level"], found["text"]) == (
        "problem",
        "the coordinators' log was rolled back: updates are ignored by node/n1",
    )
    assert "cluster recover" in found["remedy"]
    control.cluster.applied = 1_000_000_900  # the coordinators were recovered
    assert "nodes' work" not in findings(control, tmp_path)


@pytest.mark.parametrize(
    ("engine", "remedy"), [("raft", "majority of the voters"), ("etcd", "etcdctl endpoint status")]
)
def test_no_leader_remedy_depends_on_the_store_engine(
    control: FakeControl, tmp_path: Path, engine: str, remedy: str
) -> None:
    control.cluster.engine, control.cluster.leader = engine, ""
    found = findings(control, tmp_path)["leader"]
    assert found["level"] == "problem"
    assert remedy in found["remedy"]


def test_a_small_empty_disk_is_not_reported_as_nearly_full(control: FakeControl, tmp_path: Path) -> None:
    control.cluster.said.update(data_free_bytes=900_000_000, data_total_bytes=8 * 10**9)
    assert findings(control, tmp_path)["disk"]["level"] == "ok"


def test_a_backup_on_the_only_disk_is_a_warning_and_no_failure(control: FakeControl, tmp_path: Path) -> None:
    control.add_node("n1")
    control.cluster.roles = {control.cluster.asked: "leader"}
    control.cluster.said.update(backup_copies=[{"place": "disk", "current_at_ms": NOW_MS}])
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
    control: FakeControl, tmp_path: Path, role: str, text: str
) -> None:
    control.cluster.roles["c4"] = role
    control.cluster.joined_at_ms["c4"] = NOW_MS - 60_000
    assert "members" not in findings(control, tmp_path), "a member that joined recently is not reported"
    control.cluster.joined_at_ms["c4"] = NOW_MS - 2 * HOUR_MS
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
def test_an_agent_of_another_build_is_version_skew(control: FakeControl, tmp_path: Path, agent, remedy) -> None:
    control.cluster.said["version"] = version = f"{__version__}+12345678"
    control.cluster.versions = dict.fromkeys(control.cluster.roles, version)
    control.add_node("same").node.device.agent_version = version
    control.add_node("odd").node.device.agent_version = "?"
    assert findings(control, tmp_path, "doctor")["versions"]["level"] == "ok"
    control.add_node("pi").node.device.agent_version = agent
    found = findings(control, tmp_path, "doctor")
    assert "versions" not in found
    assert found["agents"]["text"] == f"version skew: pi runs {agent}, and the coordinators {version}"
    assert remedy in found["agents"]["remedy"]


def test_a_cloudlessctl_of_another_release_is_version_skew(control: FakeControl, tmp_path: Path) -> None:
    control.cluster.said["version"] = "0.1.0+12345678"
    found = findings(control, tmp_path, "doctor")
    assert "versions" not in found
    assert found["cloudlessctl"]["text"].startswith("version skew: cloudlessctl is")
    assert found["cloudlessctl"]["remedy"] == "upgrade the coordinators"


@contextlib.contextmanager
def four(ctl: Ctl) -> Iterator[list[FakeControl]]:
    """Four voters with addresses of their own."""
    with contextlib.ExitStack() as stack:
        controls = [stack.enter_context(FakeControl()) for _ in range(4)]
        for number, control in enumerate(controls, 1):
            control.cluster.asked = f"c{number}"
            control.cluster.roles = {f"c{n}": "leader" if n == 1 else "voter" for n in range(1, 5)}
            control.cluster.addresses = {f"c{n}": other.address for n, other in enumerate(controls, 1)}
        Contexts().merge(context_of(controls[0])).save(ctl.config)
        yield controls


def test_quorum_findings_for_four_voters(
    control: FakeControl, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    ctl = Ctl(control, tmp_path)

    def quorum() -> dict[str, str]:
        capsys.readouterr()
        run(["cluster", "doctor", "-o", "json"], ctl.app(open_channel=grpc.insecure_channel))
        return next(each for each in json.loads(capsys.readouterr().out) if each["check"] == "quorum")

    with four(ctl) as controls:
        assert quorum()["remedy"].startswith("an even number of voters adds no fault tolerance")
        controls[3].__exit__()
        found = quorum()
        assert (found["level"], found["text"]) == (
            "warning",
            "3 of 4 voters answer, 3 are needed; one more loss stops writes",
        )
        assert found["remedy"] == "bring c4 back; if permanently lost: `cloudlessctl cluster remove c4`"
        controls[2].__exit__()
        controls[1].cluster.applied = 10**6
        found = quorum()
        assert found["level"] == "problem"
        assert "stop c2, run `cloudlessctl cluster recover --data-dir DIR` on its machine" in found["remedy"]
        controls[0].__exit__()
        monkeypatch.setattr(doctor, "ASK_TIMEOUT_MS", 100)
        Contexts().merge(context_of(controls[1])).save(ctl.config)
        answering = controls[1].stall("GetStatus")
        found = quorum()
        answering.set()
        assert (found["level"], found["text"]) == (
            "problem",
            "a coordinator is running but has not seen a leader since it started",
        )
        assert "stop it, run `cloudlessctl cluster recover --data-dir DIR` on its machine" in found["remedy"]
