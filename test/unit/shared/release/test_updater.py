"""Staging and the updater on real files, with a model of systemd. test/hosts/check_updater.py uses the real one."""

from __future__ import annotations

import io
import os
import shutil
import subprocess
import tarfile
from collections.abc import Callable
from pathlib import Path

import pytest

from cloudless.errors import CloudlessError
from cloudless.release import metadata, signing
from cloudless.release.installation import AGENT, COORDINATOR, Installation
from cloudless.release.staging import Staging
from cloudless.testing import devices, power_cuts
from cloudless.testing.devices import Device
from cloudless.testing.releases import new_key

ARCH = metadata.this_architecture()
BUNDLE = metadata.bundle_name("2.0.0", ARCH)


class PowerCut(BaseException):
    pass


@pytest.fixture
def key(tmp_path: Path) -> signing.Key:
    return new_key(tmp_path)


@pytest.fixture
def device(tmp_path: Path, key: signing.Key) -> Device:
    devices.install(tmp_path / "root", devices.release(tmp_path / "first", key, "1.0.0"))
    return Device(tmp_path / "root")


@pytest.fixture
def second(tmp_path: Path, key: signing.Key) -> Path:
    return devices.release(tmp_path / "second", key, "2.0.0")


def plant(device: Device, source: Path) -> Path:
    """Stages and requests a release as a coordinator that checks nothing."""
    staging = device.installation.staging(COORDINATOR)
    shutil.copytree(source, staging)
    next(staging.glob("*.tar.gz")).rename(staging / "bundle")
    (staging / "request").write_text('{"id": "planted"}')
    return staging


def refusal(device: Device) -> tuple[str, bool]:
    result = device.update(COORDINATOR)
    assert result is not None
    assert (result.outcome, device.versions(), device.restarted) == ("Refused", {"1.0.0"}, [])
    assert sorted(os.listdir(device.installation.programs)) == ["current", "good", "release.first", "upgrade.json"]
    return result.reason, result.retryable


def cut_in_trial(device: Device) -> Device:
    """Runs the updater until the trial, and returns the device after its reboot."""

    def cut() -> None:
        raise PowerCut

    device.each_second = cut
    with pytest.raises(PowerCut):
        device.update()
    return Device(device.installation.root)


def test_a_confirmed_release_replaces_the_old_one(device: Device, second: Path) -> None:
    seen = set()
    device.each_second = lambda: seen.add(
        (device.daemons[COORDINATOR].on_trial(), (status := device.daemons[AGENT].status()).version, status.installing)
    )
    result = device.upgrade(second)
    assert (result.outcome, result.version, device.versions()) == ("Installed", "2.0.0", {"2.0.0"})
    assert seen == {(True, "1.0.0", "r1")}
    assert device.restarted == [COORDINATOR, AGENT]
    status = device.daemons[COORDINATOR].status()
    assert (status.version, status.serial, status.installing) == ("2.0.0", metadata.load(second).serial, "")
    assert not device.daemons[COORDINATOR].on_trial()
    assert not device.installation.staging(AGENT).exists()
    assert len(list(device.installation.programs.glob("release.*"))) == 1


def test_a_request_is_served_once_and_the_installed_release_restarts_nothing(device: Device, second: Path) -> None:
    device.upgrade(second)
    device.daemons[AGENT].request("r1")
    assert not device.daemons[AGENT].status().installing
    assert device.upgrade(second, "r2", role=COORDINATOR).outcome == "Installed"
    assert device.restarted == [COORDINATOR, AGENT]


@pytest.mark.parametrize(
    ("behaviour", "reason"), [("exits", "DoesNotStart"), ("flaps", "DoesNotStart"), ("hangs", "NotConfirmed")]
)
def test_a_bad_agent_rolls_back_both_roles(device: Device, tmp_path: Path, key, behaviour: str, reason: str) -> None:
    result = device.upgrade(devices.release(tmp_path / "bad", key, "2.0.0", behaviour=behaviour), role=COORDINATOR)
    assert (result.outcome, result.reason, result.retryable) == ("RolledBack", reason, False)
    assert result.message.endswith(f"the agent {behaviour}")
    assert device.versions() == {"1.0.0"}
    assert [path.name for path in device.installation.programs.glob("release.*")] == ["release.first"]


def test_a_trial_without_a_coordinator_is_retryable_without_a_new_download(device: Device, second: Path) -> None:
    device.connected = False
    result = device.upgrade(second)
    assert (result.outcome, result.reason, result.retryable) == ("RolledBack", "NoCoordinator", True)
    assert device.versions() == {"1.0.0"}
    device.connected = True
    device.daemons[AGENT].request("r2")
    assert device.update().outcome == "Installed"


def test_a_coordinator_that_returns_in_the_last_second_is_in_time(device: Device, second: Path) -> None:
    device.each_second = lambda: setattr(device, "connected", device.now_ms() >= 299_000)
    assert device.upgrade(second).outcome == "Installed"


@pytest.mark.parametrize(("reboots", "reason", "version"), [(2, "", "2.0.0"), (3, "Interrupted", "1.0.0")])
def test_a_trial_survives_two_reboots(device: Device, second: Path, reboots: int, reason: str, version: str) -> None:
    plant(device, _only_this_architecture(second))
    for _ in range(reboots):
        device = cut_in_trial(device)
    result = device.update(COORDINATOR)
    assert (result.reason, result.retryable, device.versions()) == (reason, bool(reason), {version})


def test_the_installer_supersedes_an_interrupted_upgrade(device: Device, second: Path) -> None:
    plant(device, _only_this_architecture(second))
    device = cut_in_trial(device)
    installation = device.installation
    shutil.copytree(installation.good, installation.programs / "release.manual")
    installation.current.unlink()
    installation.current.symlink_to("release.manual")
    assert device.update(COORDINATOR).reason == "Superseded"
    assert installation.current.resolve().name == "release.manual"


def test_a_stopped_role_stays_stopped(device: Device, second: Path) -> None:
    device.stop(COORDINATOR)
    assert device.upgrade(second).outcome == "Installed"
    assert (device.restarted, device.versions()) == ([AGENT], {"2.0.0"})


def test_a_rotated_key_is_pinned_only_with_its_confirmed_release(device: Device, tmp_path: Path, key) -> None:
    rotated = signing.rotate_key(key.path)
    device.upgrade(devices.release(tmp_path / "bad", rotated, "2.0.0", behaviour="exits"))
    assert device.installation.pin.read_bytes() == key.root
    device.upgrade(devices.release(tmp_path / "good", rotated, "2.0.1"), "r2")
    assert device.installation.pin.read_bytes() == rotated.root


def test_a_signed_downgrade_is_installed(device: Device, tmp_path: Path, key) -> None:
    assert device.upgrade(devices.release(tmp_path / "old", key, "0.9.0", downgrade=True)).outcome == "Installed"


def test_a_release_stays_while_a_process_runs_from_it(device: Device, second: Path) -> None:
    first = device.installation.good.resolve()
    with subprocess.Popen([str(first / "bin/launcher")], executable="/bin/cat", stdin=subprocess.PIPE):
        device.upgrade(second)
        assert first.exists()
    device.update()
    assert not first.exists()


def _only_this_architecture(source: Path) -> Path:
    for bundle in source.glob("*.tar.gz"):
        if ARCH not in bundle.name:
            bundle.unlink()
    return source


def _replace(path: Path, old: bytes, new: bytes) -> None:
    assert old in path.read_bytes()
    path.write_bytes(path.read_bytes().replace(old, new))


def _unsign(path: Path) -> None:
    from tuf.api.metadata import Metadata

    targets = Metadata.from_file(str(path))
    targets.signatures.clear()
    targets.to_file(str(path))


def _moved_and_linked(path: Path) -> None:
    path.symlink_to(path.rename(path.parent.parent / "elsewhere"))


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (lambda staged: _unsign(staged / "targets.json"), "ReleaseUnsigned"),
        (lambda staged: _replace(staged / "targets.json", b"2.0.0+", b"2.0.1+"), "ReleaseAltered"),
        (lambda staged: os.truncate(staged / "bundle", 100), "ReleaseAltered"),
        (lambda staged: os.truncate(staged / "bundle", 2**40), "ReleaseAltered"),
        (lambda staged: os.truncate(staged / "targets.json", 2**40), "ReleaseMalformed"),
        (lambda staged: _moved_and_linked(staged / "bundle"), "UpdaterFailed"),
        (lambda staged: os.link(staged / "bundle", staged / "other"), "UpdaterFailed"),
        (lambda staged: (staged / "bundle").unlink() or os.mkfifo(staged / "bundle"), "UpdaterFailed"),
    ],
    ids=["unsigned", "altered", "short", "endless", "endless metadata", "link", "hard link", "pipe"],
)
def test_the_updater_distrusts_staged_files(device: Device, second: Path, change: Callable, reason: str) -> None:
    change(plant(device, _only_this_architecture(second)))
    assert refusal(device)[0] == reason


@pytest.mark.parametrize(
    ("signer", "version", "options", "reason"),
    [
        ("other", "2.0.0", {}, "ReleaseForeignKey"),
        ("key", "0.9.0", {}, "ReleaseOlder"),
        ("key", "2.0.0", {"architectures": {*metadata.ARCHITECTURES} - {ARCH}}, "ReleaseWrongArchitecture"),
    ],
)
def test_daemon_and_updater_both_refuse(device: Device, tmp_path: Path, signer, version, options, reason) -> None:
    source = devices.release(tmp_path / "refused", new_key(tmp_path, signer), version, **options)
    with pytest.raises(CloudlessError) as caught:
        device.daemons[AGENT].stage_directory(source)
    plant(device, source)
    assert (caught.value.reason, refusal(device)) == (reason, (reason, False))


def test_a_release_whose_updater_cannot_run_is_refused(device: Device, tmp_path: Path, key) -> None:
    plant(device, devices.release(tmp_path / "bad", key, "2.0.0", behaviour="has no updater", architectures=[ARCH]))
    assert refusal(device) == ("DoesNotStart", False)


def test_a_coordinator_cannot_override_the_owner(device: Device, second: Path) -> None:
    device.allowed = False
    plant(device, _only_this_architecture(second))
    assert refusal(device) == ("OwnerForbids", True)


@pytest.mark.parametrize("name", ["request", "."])
def test_a_linked_request_is_dropped_and_its_target_is_kept(device: Device, second: Path, name: str) -> None:
    staged = plant(device, second)
    outside = (staged / name).rename(device.installation.root / "outside")
    (staged / name).symlink_to(outside)
    assert device.update(COORDINATOR) is None
    assert not (staged / "request").exists(), "the path unit would start the updater again"
    assert (outside / "request" if name == "." else outside).exists()


@pytest.mark.parametrize(
    "members",
    [
        [("../escaped", tarfile.REGTYPE, "")],
        [("{tmp}/escaped", tarfile.REGTYPE, ""), ("/../escaped", tarfile.REGTYPE, "")],
        [("out", tarfile.SYMTYPE, "{tmp}"), ("out/escaped", tarfile.REGTYPE, "")],
        [("out", tarfile.SYMTYPE, "../..")],
        [("hard", tarfile.LNKTYPE, "{tmp}/key.json")],
        [("pipe", tarfile.FIFOTYPE, "")],
    ],
)
def test_a_signed_archive_cannot_leave_its_directory(device: Device, tmp_path: Path, key, members) -> None:
    (source := tmp_path / "odd").mkdir()
    with tarfile.open(source / BUNDLE, "w:gz") as archive:
        for name, kind, target in [("units", tarfile.DIRTYPE, ""), ("bin", tarfile.DIRTYPE, ""), *members]:
            member = tarfile.TarInfo(name.format(tmp=tmp_path))
            member.type, member.linkname = kind, target.format(tmp=tmp_path)
            archive.addfile(member, io.BytesIO())
    signing.sign(source, key, version="2.0.0", build="2.0.0+0")
    plant(device, source)
    assert refusal(device) == ("ReleaseMalformed", False)
    assert not list(tmp_path.rglob("escaped"))


def test_the_status_names_the_obstacle(device: Device) -> None:
    staging, installation = device.daemons[AGENT], device.installation
    assert (staging.status().unable_reason, staging.status().root_id) == (
        "",
        metadata.key_id(installation.pin.read_bytes()),
    )
    assert "--allow-upgrades true" in staging.status(owner_allows=False).unable_message
    installation.pin.write_text("{}")
    assert staging.status().unable_reason == "NoPinnedRoot"
    installation.good.unlink()
    assert staging.status().unable_reason == "NoUpdater"


@pytest.mark.parametrize(
    ("environment", "step"), [({"TERMUX_VERSION": "1"}, "cloudlessctl join"), ({"INVOCATION_ID": "1"}, "machine add")]
)
def test_a_daemon_outside_an_installation_reports_the_next_step(tmp_path: Path, environment, step: str) -> None:
    status = Staging(AGENT, Installation(tmp_path), environment=environment).status()
    assert status.unable_reason == "NoUpdater"
    assert step in status.unable_message


def test_forgotten_files_are_removed(device: Device, second: Path) -> None:
    staging, directory = device.daemons[AGENT], device.installation.staging(AGENT)
    staging.stage_directory(second)
    staging.request("r1")
    staging.tidy()
    assert staging.status().installing == "r1"
    os.utime(directory / "request", (0, 0))
    staging.tidy()
    assert (staging.status().installing, (directory / "bundle").exists()) == ("", True)
    os.utime(directory, (0, 0))
    staging.tidy()
    assert not directory.exists()


@pytest.mark.soak
@pytest.mark.parametrize(
    ("behaviour", "outcome", "version"), [("confirms", "Installed", "2.0.0"), ("exits", "RolledBack", "1.0.0")]
)
def test_a_crash_at_any_step_is_recovered(device: Device, tmp_path: Path, key, behaviour, outcome, version) -> None:
    source, step = devices.release(tmp_path / "next", key, "2.0.0", behaviour=behaviour), 0
    while True:
        root = shutil.copytree(device.installation.root, tmp_path / f"cut-{step}", symlinks=True)
        was_cut = power_cuts.upgrade_until(root, source, step=step)
        power_cuts.check_recovery(root, source, outcome=outcome, version=version)
        if not was_cut:
            break
        step += 1
    assert step > 50
