"""The findings and remedies of the doctors for a fabric and a device."""

from __future__ import annotations

import fcntl
import json
import socket
from pathlib import Path

import pytest

from cloudless.agent.cli import doctor
from cloudless.config import AgentConfig, AgentMetricsConfig, PressureConfig
from cloudless.coordinator.core.health.liveness import LEFT
from cloudless.core.model import Feature, RuntimeInfo
from cloudless.errors import FailedPrecondition, PermissionDenied
from cloudless.findings import missed
from cloudless.identity.spiffe import NODE
from cloudless.testing.control import Control
from cloudless.testing.ctl import Ctl
from cloudless.testing.identity import Fabric


def test_only_relevant_missing_features_are_reported() -> None:
    without = [Feature(name, False, "why") for name in ("tun", "kvm", "containerd.memory-limit")]
    assert [finding.check for finding in missed([*without, RuntimeInfo("containerd", "1", True)])] == [
        "tun",
        "containerd.memory-limit",
    ]
    # without containers, no container network is needed
    assert "tun" not in [finding.check for finding in missed(without)]
    assert missed([Feature("tun", True), RuntimeInfo("containerd", "1", True)]) == []


def test_a_node_without_root_is_not_told_that_containerd_is_enough() -> None:
    (finding,) = missed([RuntimeInfo("containerd", available=False, detail="no socket, and the agent has no root")])
    assert "cloudless-agent doctor" in finding.remedy


def test_doctor_passes_a_healthy_fabric(control: Control, tmp_path: Path) -> None:
    control.add_node("n1")
    shown = Ctl(control, tmp_path)("doctor")
    assert shown.code == 0
    assert "ok:       own clock: agrees with the coordinators\n" in shown.out
    assert "ok:       nodes: 1 of 1 are ready\n" in shown.out
    assert "node n1" not in shown.out


def test_doctor_reports_node_problems(control: Control, tmp_path: Path) -> None:
    control.settings["identity__node_readmission_window_ms"] = 0
    for name in ("away", "full", "pi"):
        control.add_node(name)
    control.add_node("late", skew_ms=-65_000)
    control.add_node("old", certificate_ttl_ms=1)
    control.disconnect("away")
    with control.node("full") as agent:
        agent.usage.pressure.append("disk")
    with control.node("pi") as agent:
        agent.device.features.add(name="containerd.memory-limit", detail="no memory controller")
    control.advance(60_000)
    control.proxy.alter("GetStatus", lambda status: setattr(status, "wall_clock_ms", status.wall_clock_ms + 60_000))
    shown = Ctl(control, tmp_path)("doctor", "-o", "json")
    assert shown.code == 1
    found = {finding["check"]: finding for finding in json.loads(shown.out)}
    assert found["own clock"]["text"] == "this machine is 1m behind the coordinators"
    texts = {name: found[f"node {name}"]["text"] for name in ("away", "late", "full", "old", "pi")}
    assert texts == {
        "away": f"is Unreachable: {LEFT}",
        "late": "its clock is 1m5s behind",
        "full": "is low on disk",
        "old": "its certificate has expired",
        "pi": "memory limits of containers are not enforced: no memory controller",
    }
    assert "cmdline.txt" in found["node pi"]["remedy"]
    assert found["node old"]["level"] == "problem"


def test_doctor_reports_the_rest_when_nodes_cannot_be_listed(control: Control, tmp_path: Path) -> None:
    control.proxy.fail("ListNodes", FailedPrecondition("broken"))
    shown = Ctl(control, tmp_path)("doctor")
    assert shown.code == 1
    assert "ok:       reachable: c1 answers\n" in shown.out
    assert "problem:  nodes: cannot be listed: broken\n" in shown.out


def test_a_role_in_one_namespace_does_not_fail_doctor(control: Control, tmp_path: Path) -> None:
    control.proxy.fail("ListNodes", PermissionDenied("viewers only", reason="RoleRequired"))
    shown = Ctl(control, tmp_path)("doctor")
    assert shown.code == 0
    assert "warning:  nodes: not checked: viewers only\n" in shown.out


def examined(config: AgentConfig) -> dict[str, tuple[str, str]]:
    """Level and text of each check."""
    return {finding.check: (finding.level, finding.text) for finding in doctor.examine(config)}


def test_agent_doctor_reports_a_device_that_is_not_enrolled(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert doctor.main([f"--data-dir={tmp_path}", "-o", "json"]) == 1
    found = {finding["check"]: finding for finding in json.loads(capsys.readouterr().out)}
    assert "cloudlessctl join" in found["identity"]["remedy"]
    (tmp_path / "bad.yaml").write_text("nonsense: 1")
    assert doctor.main([f"--config={tmp_path / 'bad.yaml'}"]) == 2
    assert "unknown setting nonsense" in capsys.readouterr().err


def test_agent_doctor_reports_an_unreachable_coordinator(tmp_path: Path) -> None:
    fabric = Fabric(tmp_path / "ca")
    fabric.member(NODE, "pi-1").save(tmp_path / "data" / "identity")
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = f"127.0.0.1:{server.getsockname()[1]}"
    config = AgentConfig(data_dir=tmp_path / "data", coordinators=(address,))
    with open(tmp_path / "data" / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        found = examined(config)
    assert found["agent"] == ("ok", f"running, with data directory {tmp_path / 'data'}")
    assert found["identity"][1].startswith("pi-1 of fabric.example, certificate valid for another 1.0 h")
    assert found["coordinators"][0] == "problem"
    assert address in found["coordinators"][1]
    assert examined(config)["agent"] == ("problem", "not running")


def test_agent_doctor_reports_a_port_in_use(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        taken = AgentConfig(tmp_path, metrics=AgentMetricsConfig(f"127.0.0.1:{server.getsockname()[1]}"))
        for free in ("", "127.0.0.1:0", "[::1]:0"):
            assert "port" not in examined(AgentConfig(tmp_path, metrics=AgentMetricsConfig(free)))
        assert examined(taken)["port"][0] == "problem"


def test_agent_doctor_reports_an_expired_certificate_and_a_full_disk(tmp_path: Path) -> None:
    Fabric(tmp_path / "ca").member(NODE, "pi-1", ttl_ms=60_000, issued_ago_ms=120_000).save(tmp_path / "identity")
    found = examined(AgentConfig(data_dir=tmp_path, pressure=PressureConfig(disk_bytes=2**60)))
    assert found["identity"] == ("problem", "the certificate of pi-1 has expired")
    assert found["coordinators"] == ("problem", "no address is known")
    assert found["disk"][0] == "problem"
