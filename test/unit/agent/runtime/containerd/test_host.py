"""Host detection on kernels other than this one: AppArmor, and missing cgroup controllers.

Files stand in for the kernel here. `make test-hosts` checks the same behaviour on a real one.
"""

import os
import re
import shutil
from pathlib import Path

import psutil
import pytest

from cloudless.agent.runtime.containerd import host, stats
from cloudless.agent.runtime.containerd.oci import apparmor, cgroups, init, profiles, spec
from cloudless.core.model import Feature
from cloudless.core.spec import ResourceAmounts, Resources
from cloudless.core.storage import volume_tasks
from cloudless.findings import missed
from cloudless.testing.missing import require_program

ROOT = Path(__file__).parents[5]
# The real parser compiles its input and lists the profile's name, which a kernel would do after loading it.
PARSER = """#!/bin/sh
set -e
cat >{directory}/input
{real} "$@" --skip-kernel-load <{directory}/input
echo "$({real} --names <{directory}/input) (enforce)" >>{directory}/profiles
"""


@pytest.fixture
def kernel(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The directory of a kernel that has AppArmor enabled and no profile loaded."""
    real = require_program("apparmor_parser")
    (tmp_path / "enabled").write_text("Y\n")
    (tmp_path / "profiles").touch()
    (tmp_path / "apparmor_parser").write_text(PARSER.format(directory=tmp_path, real=real))
    (tmp_path / "apparmor_parser").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    for name in ("enabled", "profiles", "override"):
        monkeypatch.setattr(apparmor, name.upper(), tmp_path / name)
    return tmp_path


def detect() -> spec.Host:
    return host.detect(architecture="amd64", cgroup_prefix="cloudless")


def features(directory: Path, failure: str = "") -> dict[str, Feature]:
    found = host.features(
        detect(),
        seccomp_dir=directory / "seccomp",
        overlay=False,
        folder=directory,
        state=directory,
        resolves=False,
        ipv6=False,
        app_armor_failure=failure,
    )
    return {feature.name: feature for feature in found}


def warnings(found: dict[str, Feature]) -> dict[str, str]:
    return {finding.check: finding.text for finding in missed(found.values())}


def test_the_shipped_profile_is_loaded_and_reported(kernel: Path) -> None:
    assert "is not loaded" in warnings(features(kernel))["containerd.apparmor-profile"]
    apparmor.DefaultProfile().ensure_loaded()
    assert (kernel / "input").read_bytes() == (ROOT / "config/apparmor/cloudless-default").read_bytes()
    found = features(kernel)
    assert found["apparmor"].available
    assert "containerd.apparmor-profile" not in warnings(found)


def test_the_profile_is_replaced_once_and_loaded_again_after_an_unload(kernel: Path) -> None:
    (kernel / "profiles").write_text("cloudless-default (enforce)\n")  # by an older agent
    profile = apparmor.DefaultProfile()
    profile.ensure_loaded()
    (kernel / "input").unlink()
    profile.ensure_loaded()
    assert not (kernel / "input").exists()
    (kernel / "profiles").write_text("")
    profile.ensure_loaded()
    assert apparmor.loaded_profiles() == {"cloudless-default"}


def test_an_operators_profile_takes_precedence_and_its_error_is_reported(kernel: Path) -> None:
    (kernel / "override").write_text("profile cloudless-default {\n  deny mounting,\n}\n")
    profile = apparmor.DefaultProfile()
    profile.ensure_loaded()
    found = features(kernel, profile.failure)
    assert not found["apparmor"].available
    warning = warnings(found)["containerd.apparmor-profile"]
    assert f"cannot load {kernel / 'override'}: " in warning
    assert "line 2: syntax error" in warning

    (kernel / "override").write_text("profile cloudless-default {\n  file,\n}\n")
    profile.ensure_loaded()
    assert (profile.failure, apparmor.loaded_profiles()) == ("", {"cloudless-default"})


def test_a_missing_parser_is_named(kernel: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shutil, "which", lambda *_, **__: None)
    profile = apparmor.DefaultProfile()
    profile.ensure_loaded()
    assert profile.failure == apparmor.why_not_loaded() == "apparmor_parser is not installed"


@pytest.mark.parametrize(
    ("file", "content", "cause"),
    [
        ("enabled", None, "the kernel has no AppArmor"),
        ("enabled", "N\n", "AppArmor is not enabled at boot"),
        ("profiles", None, "securityfs is not mounted at /sys/kernel/security"),
    ],
)
def test_without_apparmor_nothing_is_loaded_and_no_doctor_warns(
    kernel: Path, file: str, content: str | None, cause: str
) -> None:
    (kernel / file).unlink()
    if content is not None:
        (kernel / file).write_text(content)
    apparmor.DefaultProfile().ensure_loaded()
    assert not (kernel / "input").exists()
    found = features(kernel)
    assert found["apparmor"] == Feature("apparmor", False, cause)
    assert "containerd.apparmor-profile" not in warnings(found)


def test_every_loaded_profile_is_reported(kernel: Path) -> None:
    names = [f"profile-{number:03}" for number in range(300)]
    (kernel / "profiles").write_text("".join(f"{name} (enforce)\n" for name in ["/usr/bin/man", *names]))
    assert [name for name in features(kernel) if name.startswith("apparmor.")] == [f"apparmor.{n}" for n in names]


def test_every_local_seccomp_profile_is_reported(tmp_path: Path) -> None:
    for number in range(100):
        (tmp_path / f"{number:03}.json").write_text('{"defaultAction": "SCMP_ACT_ALLOW"}')
    assert len(profiles.local_names(tmp_path)) == 100


def test_the_agents_unit_keeps_the_capability_that_loads_profiles() -> None:
    lines = (ROOT / "deployments/systemd/cloudless-agent.service").read_text().splitlines()
    dropped = " ".join(line.partition("=~")[2] for line in lines if line.startswith("CapabilityBoundingSet=~")).split()
    assert "CAP_MAC_OVERRIDE" in dropped
    assert "CAP_MAC_ADMIN" not in dropped


def test_without_a_memory_controller_no_memory_limit_is_sent_and_the_doctors_warn(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cgroups, "controllers", lambda: frozenset({"cpuset", "cpu", "io", "pids"}))
    wanted = Resources(limits=ResourceAmounts(cpu_millis=500, memory_bytes=2**26))
    assert set(spec.resources(wanted, swap_accounting=False, controllers=detect().controllers)) == {
        "cpu",
        "devices",
        "pids",
    }
    found = features(tmp_path)
    assert found["containerd.cpu-limit"].available
    assert "no memory controller" in warnings(found)["containerd.memory-limit"]


@pytest.mark.parametrize("hierarchy", ["", "pids"], ids=["v2", "v1"])
def test_the_processes_of_a_cgroup_are_listed(tmp_path: Path, hierarchy: str) -> None:
    (tmp_path / ("cpu" if hierarchy else "cgroup.controllers")).mkdir()
    (group := tmp_path / hierarchy / "cloudless/web").mkdir(parents=True)
    (group / "cgroup.procs").write_text("7\n12\n")
    assert cgroups.processes("/cloudless/web", tmp_path) == [7, 12]
    assert cgroups.processes("/cloudless/gone", tmp_path) == []


def test_resident_memory_ignores_a_process_that_has_exited(monkeypatch: pytest.MonkeyPatch) -> None:
    beyond_pid_max = 2**22 + 1
    monkeypatch.setattr(cgroups, "processes", lambda _: [os.getpid(), beyond_pid_max, os.getpid()])
    assert stats.resident_bytes("/cloudless/web") == pytest.approx(2 * psutil.Process().memory_info().rss, rel=0.1)


@pytest.mark.parametrize("program", ["", "/usr/bin/tini-static"])
def test_init_is_reported_only_where_one_is_installed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, program: str
) -> None:
    monkeypatch.setattr(init, "find", lambda *_: program)
    found = features(tmp_path)["containerd.init"]
    assert found.available == bool(program)
    assert (program or "install the package tini") in found.detail


def denied_devices(profile: str) -> set[str]:
    return set(re.findall(r"deny (/dev/\S+)", profile))


def test_a_granted_device_lifts_only_its_own_rule_in_a_copy_that_no_workload_can_name(kernel: Path) -> None:
    shipped, profile = (ROOT / "config/apparmor/cloudless-default").read_text(), apparmor.DefaultProfile()
    assert profile.for_devices(["/dev/ttyUSB0", "/dev/dri/card0"]) == "cloudless-default"
    assert profile.for_devices(["/dev/sda", "/dev/sdb", "/dev/dm-0"]) == "cloudless-devices-sd-dm"
    assert apparmor.loaded_profiles() == {"cloudless-devices-sd-dm"}
    assert denied_devices(shipped) - denied_devices((kernel / "input").read_text()) == {"/dev/sd*", "/dev/dm-*"}
    assert not [name for name in features(kernel) if name.startswith("apparmor.")]
    profile.for_devices([each.replace("*", "0") for each in denied_devices(shipped)])
    assert not denied_devices((kernel / "input").read_text())


def test_an_operators_own_denial_of_a_device_stays(kernel: Path) -> None:
    (kernel / "override").write_text("profile cloudless-default {\n  deny /dev/sd* rwklx,\n  deny /dev/sda w,\n}\n")
    apparmor.DefaultProfile().for_devices(["/dev/sda"])
    assert denied_devices((kernel / "input").read_text()) == {"/dev/sda"}


@pytest.mark.parametrize(("memory_mib", "takes"), [(457, False), (960, True)])
def test_a_small_device_takes_no_default_snapshots_on_its_own(tmp_path, monkeypatch, memory_mib, takes):
    monkeypatch.setattr(host, "memory_bytes", lambda: memory_mib * 2**20)
    monkeypatch.setattr(host.filesystems, "why_unavailable", lambda: "")
    found = features(tmp_path)
    assert found[volume_tasks.FEATURE].available
    assert found[volume_tasks.LOCAL_FEATURE].available == takes
    assert takes or "457Mi of memory" in found[volume_tasks.LOCAL_FEATURE].detail
