"""The decisions of `machine move`, and the check that keeps laptops out of a quorum."""

from __future__ import annotations

import base64
from pathlib import Path
from unittest.mock import Mock

import pytest

from cloudless.api.v1 import control_pb2 as pb
from cloudless.api.v1 import types_pb2
from cloudless.ctl.commands.machine import former, preflight, quorum, relocation
from cloudless.ctl.commands.machine.survey import Survey
from cloudless.errors import DeadlineExceeded, FailedPrecondition
from cloudless.findings import PROBLEM, WARNING
from cloudless.machine import MOVED_FILE
from cloudless.release.installation import Installation


def status(asked: str = "c1", engine: str = "raft", **roles: str) -> pb.GetStatusResponse:
    views = [
        pb.CoordinatorView(coordinator=types_pb2.Coordinator(id=name), role=role, asked=name == asked)
        for name, role in roles.items()
    ]
    return pb.GetStatusResponse(coordinator_id=asked, store_engine=engine, machine_id="m1", coordinators=views)


@pytest.mark.parametrize(
    ("found", "own_id", "source"),
    [
        (status(c1="leader"), "", "c1"),
        (status(c1="leader", c2=""), "c2", "c1"),
        (status(c1="leader", c2="learner"), "c2", "c1"),
        (status("c2", c1="voter", c2="learner"), "c2", "c1"),
        (status(c1="", c2="voter"), "c2", "c1"),
        (status("c2", c1="", c2="leader"), "c2", None),
        (status("c2", c2="leader"), "c2", None),
    ],
)
def test_a_repeated_command_continues_from_any_step(
    found: pb.GetStatusResponse, own_id: str, source: str | None
) -> None:
    assert getattr(relocation.source_of(found, own_id, host="pi"), "id", None) == source


@pytest.mark.parametrize(
    ("found", "own_id", "reason"),
    [
        (status(c1="leader", c2="voter"), "c2", "SeveralMembers"),
        (status(c1="leader", c2="learner"), "", "SeveralMembers"),
        (status(c1="leader"), "c2", "CoordinatorRemoved"),
        (status(engine="etcd", c1=""), "", "NotReplicated"),
    ],
)
def test_refusals(found: pb.GetStatusResponse, own_id: str, reason: str) -> None:
    with pytest.raises(FailedPrecondition) as raised:
        relocation.source_of(found, own_id, host="pi")
    assert raised.value.reason == reason


def planned(
    carried: pb.GetMoveResponse, *, at: str = "192.168.1.5", there: str = "", console: bool = False, public: bool = True
) -> preflight.Plan:
    plan = preflight.Plan.of(Survey(coordinator_file=base64.b64encode(there.encode()).decode()), now_s=0)
    source = types_pb2.Coordinator(id="c1", api_addresses=[f"{at}:8443"])
    relocation.plan_successor(plan, source, carried, console=console, is_public=public)
    return plan


@pytest.mark.parametrize(
    ("listener", "options", "expected"),
    [
        ("", {}, None),
        ("127.0.0.1:8441", {"public": False}, "127.0.0.1:8441"),
        ("[::1]:9000", {"at": "203.0.113.5"}, "127.0.0.1:8441"),
        ("0.0.0.0:8441", {}, "127.0.0.1:8441"),
        ("0.0.0.0:8441", {"at": "laptop.local"}, "127.0.0.1:8441"),
        ("0.0.0.0:8441", {"at": "100.64.0.5"}, "127.0.0.1:8441"),
        ("10.8.0.1:8441", {"at": "8.8.4.4", "public": False}, "127.0.0.1:8441"),
        ("0.0.0.0:8441", {"public": False}, "0.0.0.0:8441"),
        ("0.0.0.0:8441", {"at": "8.8.4.4"}, "0.0.0.0:8441"),
        ("127.0.0.1:8441", {"console": True}, "0.0.0.0:8441"),
        ("127.0.0.1:8441", {"console": True, "there": "listen:\n  http: 127.0.0.1:9000\n"}, "0.0.0.0:9000"),
    ],
)
def test_the_console_reaches_no_further_unless_asked(listener: str, options: dict, expected: str | None) -> None:
    assert planned(pb.GetMoveResponse(console_listener=listener), **options).coordinator.get("listen.http") == expected


def test_a_setting_that_names_a_local_file_must_be_provided_first() -> None:
    carried = pb.GetMoveResponse(local_settings=["backup.s3.credentials_file"], settings={"backup.s3.bucket": '"b"'})
    assert [each.level for each in planned(carried).findings] == [PROBLEM]
    plan = planned(carried, there="backup:\n  s3:\n    credentials_file: /etc/s3\n")
    assert (plan.findings, plan.coordinator.get("backup.s3")) == ([], {"credentials_file": "/etc/s3", "bucket": "b"})


@pytest.mark.parametrize(
    ("found", "laptop", "machine", "expected"),
    [
        (status(c1="leader"), "m1", Survey(), [(PROBLEM, "cloudlessctl machine move pi")]),
        (status(c1="leader"), "m2", Survey(), []),
        (status(c1="leader"), "m2", Survey(battery="yes"), [(PROBLEM, "stays on")]),
        (status(c1="leader", c2="voter"), "m1", Survey(), [(WARNING, "cluster remove c1")]),
        (status(c1="leader"), "m1", Survey(coordinator_roots="PEM"), []),
    ],
)
def test_a_further_coordinator_does_not_make_the_quorum_need_a_laptop(
    found: pb.GetStatusResponse, laptop: str, machine: Survey, expected: list, monkeypatch: pytest.MonkeyPatch
) -> None:
    view = pb.NodeView(machine_id=laptop, node={"id": "n", "device": {"device_class": types_pb2.DEVICE_CLASS_LAPTOP}})
    monkeypatch.setattr(quorum.rpc, "ListNodes", Mock(pages=lambda *_: ([view], 0)))
    findings = list(quorum.findings(Mock(), found, machine, host="pi"))
    assert len(findings) == len(expected)
    for finding, (level, remedy) in zip(findings, expected, strict=True):
        assert (finding.level, remedy in finding.remedy) == (level, True)


def test_only_a_coordinator_that_has_moved_is_disabled(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    own = Installation(home=tmp_path)
    for directory in (own.current, own.state / "coordinator"):
        directory.mkdir(parents=True)
    (own.current / "install").write_text(f'echo "$@" >{tmp_path}/called')
    assert (former.disable(is_leaving=False), (tmp_path / "called").exists()) == (False, False)
    (own.state / "coordinator" / MOVED_FILE).touch()
    assert former.disable(is_leaving=True)
    assert (tmp_path / "called").read_text() == "--user --stop --role coordinator\n"
    assert former.command(str(own.state / "coordinator")) == f"{own.current}/install --stop --role coordinator"


def test_a_move_that_waits_says_why_before_it_gives_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(relocation, "_POLL_S", 0)
    app = Mock(**{"clock.monotonic_ms.side_effect": range(0, 10**6, 5000)})
    app.client_at.return_value.call.return_value = status("c2", c1="leader", c2="learner")
    source = Mock(**{"call.return_value": pb.GetMoveResponse(problem="c2 does not answer")})
    with pytest.raises(DeadlineExceeded, match="c2 does not answer"):
        relocation._wait(app, source, [], "c2")
    assert ["c2 does not answer" in call.args[0] for call in app.note.call_args_list] == [True]
