"""The updater under real systemd with a real bundle, and under power cuts that lose unsynced data. Needs root."""

from __future__ import annotations

import contextlib
import itertools
import json
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

import msgspec
import pytest

from cloudless.core.model import UpgradeResult
from cloudless.dev.image import build_image
from cloudless.release import building, metadata, signing
from cloudless.release.installation import Record
from cloudless.testing import devices, power_cuts, waiting
from cloudless.testing.fixtures.fleet import Fleet, fresh_hosts, missing
from cloudless.testing.power_cuts import KEEP_JOURNAL, LOSE_JOURNAL, cut_power
from cloudless.testing.releases import new_key, tiny_release, variant

pytestmark = pytest.mark.timeout(1800)


@contextlib.contextmanager
def mounted(image: Path, place: Path) -> Iterator[None]:
    # By default ext4 syncs a file that replaces another, which would hide a missing fsync.
    subprocess.run(["mount", "-o", "loop,noauto_da_alloc", image, place], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", place], check=True)
        # A mount namespace that began meanwhile still has the file system, and the next mount would get that one.
        if subprocess.check_output(["losetup", "--associated", image]):
            shutil.copyfile(image, image.with_suffix(".copy")).replace(image)


def new_image(path: Path, size_bytes: int) -> Path:
    with path.open("wb") as file:
        file.truncate(size_bytes)
    subprocess.run(["mkfs.ext4", "-q", "-m", "0", "-E", "lazy_journal_init=1", path], check=True)
    return path


@pytest.mark.parametrize("mode", [KEEP_JOURNAL, LOSE_JOURNAL], ids=["journal kept", "journal lost"])
@pytest.mark.parametrize(
    ("behaviour", "outcome", "version"), [("confirms", "Installed", "2.0.0"), ("exits", "RolledBack", "1.0.0")]
)
def test_a_power_cut_at_every_step(tmp_path: Path, mode: int, behaviour: str, outcome: str, version: str) -> None:
    key, image, place = new_key(tmp_path), new_image(tmp_path / "disk", 64 * 2**20), tmp_path / "mount"
    first = devices.release(tmp_path / "first", key, "1.0.0")
    second = devices.release(tmp_path / "second", key, "2.0.0", behaviour=behaviour)
    place.mkdir()
    for step in itertools.count():
        root = place / str(step)
        with mounted(image, place):
            devices.install(root, first)
            subprocess.run(["sync", "--file-system", root], check=True)
            if not (was_cut := power_cuts.upgrade_until(root, second, step=step, cut=lambda: cut_power(place, mode))):
                cut_power(place, mode)
        with mounted(image, place):
            power_cuts.check_recovery(root, second, outcome=outcome, version=version)
        if not was_cut:
            break
    print(f"cut the power at {step + 1} steps")
    assert step > 50


@pytest.mark.parametrize("when", ["before", "in the trial"])
def test_a_full_disk(tmp_path: Path, when: str) -> None:
    key, image, place = new_key(tmp_path), new_image(tmp_path / "disk", 32 * 2**20), tmp_path / "mount"
    second = devices.release(tmp_path / "second", key, "2.0.0", behaviour="exits", padding_bytes=2**20)
    place.mkdir()

    def fill() -> None:
        with contextlib.suppress(OSError), (place / "filler").open("ab", buffering=0) as file:
            while True:
                file.write(bytes(1024))

    with mounted(image, place):
        devices.install(place, devices.release(tmp_path / "first", key, "1.0.0"))
        device = devices.Device(place)
        device.daemons["agent"].stage_directory(second)
        device.daemons["agent"].request("r1")
        if when == "before":
            fill()
        else:
            device.stop("coordinator")
            device.each_second = fill
        result = device.update()
        expected = ("Refused", "TooLittleDisk") if when == "before" else ("RolledBack", "DoesNotStart")
        assert (result.outcome, result.reason, device.versions()) == (*expected, {"1.0.0"})


# The remaining tests share two booted hosts, and build on each other. vps has both roles, and pi is a node behind NAT.

IMAGE = "cloudless.local/box:1"
WORK = f"""\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: box}}
spec:
  replicas: 1
  placement: {{nodeSelector: {{upgraded: first}}}}
  containers: [{{name: main, image: "{IMAGE}", command: [/bin/sleep, "77001"]}}]
"""
# As a daemon that checks nothing. Arguments: the role and the request.
PLANT = """
set -eu
cd "/var/lib/cloudless/$1"
rm -rf upgrade && mkdir upgrade && cp /var/tmp/release/* upgrade && mv upgrade/*.tar.gz upgrade/bundle
printf %s "$2" >upgrade/new && chown -R --reference . upgrade && sync -f . && mv upgrade/new upgrade/request
"""
AGENT_UNIT = "/etc/systemd/system/cloudless-agent.service"


class Hosts:
    def __init__(self, fleet: Fleet, directory: Path) -> None:
        self.fleet, self._directory, self._numbers = fleet, directory, itertools.count()
        self.key = new_key(directory)
        built = building.ensure_release([metadata.this_architecture()], progress=print)
        self.first = self.signed_again(built)

    def new_directory(self) -> Path:
        return self._directory / f"release-{next(self._numbers)}"

    def signed_again(self, source: Path) -> Path:
        """The same files as a newer release."""
        release, directory = metadata.load(source), self.new_directory()
        directory.mkdir()
        for name in (metadata.INSTALLER, release.bundle(metadata.this_architecture()).name):
            shutil.copy(source / name, directory)
        signing.sign(directory, self.key, version=release.version, build=release.build)
        return directory

    def with_agent(self, script: str) -> Path:
        """A newer release with another agent and unit."""
        directory, unit = self.new_directory(), self.fleet["pi"].run("cat", AGENT_UNIT).stdout + "# changed\n"
        files = {
            "bin/cloudless-agent": f"#!/bin/sh\n{script}\n".encode(),
            f"units/{Path(AGENT_UNIT).name}": unit.encode(),
        }
        variant(self.first, directory, self.key, version=metadata.load(self.first).version, files=files)
        return directory

    def request(self, host: str, source: Path, *, role: str = "agent", trial_ms: int = 0) -> str:
        request_id = f"r{next(self._numbers)}"
        receive = "rm -rf /var/tmp/release && mkdir /var/tmp/release && tar -x -C /var/tmp/release"
        send = 'cd "$1" && tar -c root.json targets.json *.tar.gz | "$2" "$3" "$4"'
        subprocess.run(["sh", "-c", send, "sh", source, self.fleet.directory / "bin/ssh", host, receive], check=True)
        self.fleet[host].run("sh", "-c", PLANT, "sh", role, json.dumps({"id": request_id, "trial_ms": trial_ms}))
        return request_id

    def record(self, host: str) -> Record:
        text = self.fleet[host].run("cat", "/opt/cloudless/upgrade.json", check=False).stdout
        return msgspec.json.decode(text or "{}", type=Record)

    def result(self, host: str, request_id: str) -> UpgradeResult:
        def results() -> list[UpgradeResult]:
            return [each for each in self.record(host).results.values() if each.request_id == request_id]

        until(results)
        return results()[0]

    def link(self, host: str, name: str = "current") -> str:
        return self.fleet[host].run("readlink", f"/opt/cloudless/{name}").stdout.strip()

    def wait_for_report(self, host: str, source: Path, request_id: str) -> None:
        """Until the coordinator knows the node as ready, on this release, and done with this request."""

        def reported() -> bool:
            node = json.loads(self.fleet.ctl("get", "node", host, "-o", "json").stdout)["items"][0]["node"]
            release = node["device"]["release"]
            found = node["state"], release["serial"], (release.get("result") or {}).get("requestId", "")
            return found == ("Ready", metadata.load(source).serial, request_id)

        until(reported)

    def container(self) -> str:
        return self.fleet["pi"].run("pgrep", "-f", "^/bin/sleep 77001").stdout


until = partial(waiting.until, timeout_s=240, poll_s=1)


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Hosts]:
    assert not missing()
    directory = tmp_path_factory.mktemp("releases")
    with fresh_hosts(tmp_path_factory.mktemp("fleet"), on=("vps", "pi")) as fleet:
        hosts = Hosts(fleet, directory)
        fleet.ctl("machine", "init", "vps", "--release", str(hosts.first))
        fleet.ctl("machine", "add", "pi")
        fleet.ctl("label", "node", "pi", "upgraded=first")
        build_image(directory / "box.tar", IMAGE)
        fleet.ctl("image", "import", str(directory / "box.tar"))
        fleet.ctl("apply", "-f", "-", "--wait", stdin=WORK)
        yield hosts


def test_a_node_is_upgraded_and_its_container_keeps_running(hosts: Hosts) -> None:
    container, before, second = hosts.container(), hosts.link("pi"), hosts.signed_again(hosts.first)
    request_id = hosts.request("pi", second)
    assert hosts.result("pi", request_id) == UpgradeResult(request_id, metadata.load(second).version, "Installed")
    hosts.wait_for_report("pi", second, request_id)
    assert hosts.link("pi") == hosts.link("pi", "good") != before
    agent = hosts.fleet["pi"].run("systemctl", "show", "-P", "MainPID", "cloudless-agent").stdout.strip()
    assert f"/{hosts.link('pi')}/" in hosts.fleet["pi"].run("readlink", f"/proc/{agent}/exe").stdout
    assert hosts.container() == container
    assert "accepts releases that are signed" in hosts.fleet["pi"].run("cloudless-agent", "doctor", check=False).stdout


@pytest.mark.parametrize(
    ("script", "reason"),
    [("echo last words; exit 1", "DoesNotStart"), ("echo last words; exec sleep 9999", "NotConfirmed")],
    ids=["exits", "hangs"],
)
def test_a_bad_release_is_rolled_back(hosts: Hosts, script: str, reason: str) -> None:
    def state() -> tuple[str, ...]:
        return hosts.container(), hosts.link("pi"), hosts.link("pi", "good"), pi.run("cat", AGENT_UNIT).stdout

    pi = hosts.fleet["pi"]
    before = state()
    result = hosts.result("pi", hosts.request("pi", hosts.with_agent(script), trial_ms=30_000))
    assert (result.outcome, result.reason, result.retryable) == ("RolledBack", reason, False)
    assert "last words" in result.message
    until(lambda: hosts.fleet.ctl("get", "node", "pi", "-o", "json").stdout, lambda stdout: reason in stdout)
    assert state() == before


def test_refusals_of_what_a_coordinator_stages(hosts: Hosts) -> None:
    here = metadata.this_architecture()

    def reason(source: Path) -> str:
        result = hosts.result("vps", hosts.request("vps", source, role="coordinator"))
        assert result.outcome == "Refused"
        return result.reason

    def tiny(version: str, key: signing.Key = hosts.key, architectures: Sequence[str] = (here,)) -> Path:
        tiny_release(directory := hosts.new_directory(), key, version, architectures=architectures)
        return directory

    vps = hosts.fleet["vps"]
    processes = "systemctl", "show", "-P", "MainPID", "cloudless-agent", "cloudless-coordinator"
    before = vps.run(*processes).stdout
    unsigned, altered = tiny("99.0.0") / "targets.json", hosts.signed_again(hosts.first)
    unsigned.write_text(json.dumps(json.loads(unsigned.read_text()) | {"signatures": []}))
    with next(altered.glob("*.tar.gz")).open("r+b") as bundle:
        bundle.write(b"altered")
    assert reason(unsigned.parent) == "ReleaseUnsigned"
    assert reason(altered) == "ReleaseAltered"
    assert reason(tiny("99.0.0", new_key(altered, "foreign"))) == "ReleaseForeignKey"
    assert reason(tiny("0.0.1")) == "ReleaseOlder"
    assert reason(tiny("99.0.0", architectures=[*{*metadata.ARCHITECTURES} - {here}])) == "ReleaseWrongArchitecture"
    vps.run("cloudless-agent", "owner", "set", "--allow-upgrades", "false")
    assert reason(tiny("99.0.0")) == "OwnerForbids"
    until(lambda: hosts.fleet.ctl("get", "node", "vps", "-o", "json").stdout, lambda stdout: "OwnerForbids" in stdout)
    vps.run("cloudless-agent", "owner", "set", "--allow-upgrades", "true")
    assert vps.run(*processes).stdout == before


def test_a_trial_without_the_coordinator_can_be_retried(hosts: Hosts) -> None:
    release, container = hosts.signed_again(hosts.first), hosts.container()
    hosts.fleet["vps"].run("systemctl", "stop", "cloudless-coordinator")
    try:
        result = hosts.result("pi", hosts.request("pi", release, trial_ms=60_000))
        assert (result.outcome, result.reason, result.retryable) == ("RolledBack", "NoCoordinator", True)
        assert hosts.container() == container
        request_id = hosts.request("pi", release)
        until(lambda: hosts.link("pi"), lambda seen: seen != hosts.link("pi", "good"))
    finally:
        hosts.fleet["vps"].run("systemctl", "start", "cloudless-coordinator")
    assert hosts.result("pi", request_id).outcome == "Installed"


@pytest.mark.parametrize(
    ("script", "outcome"), [("", "Installed"), ("exec sleep 9999", "RolledBack")], ids=["good", "bad"]
)
def test_power_cuts_while_unpacking_and_in_the_trial(hosts: Hosts, script: str, outcome: str) -> None:
    fleet = hosts.fleet
    release = hosts.with_agent(script) if script else hosts.signed_again(hosts.first)
    request_id = hosts.request("pi", release, trial_ms=30_000 if script else 0)
    for reached in (
        lambda: fleet["pi"].run("test", "-d", "/opt/cloudless/.upgrade/unpacked/lib", check=False).returncode == 0,
        lambda: hosts.link("pi") != hosts.link("pi", "good"),
    ):
        until(reached, poll_s=0.1)
        cut_power(fleet["pi"].root / "var/lib/containerd")  # unlike the overlay, this is on the disk itself
        fleet.power_off("pi")
        fleet.power_on("pi")
    result = hosts.result("pi", request_id)
    assert (result.outcome, result.retryable) == (outcome, False)
    until(lambda: fleet.ctl("get", "node", "pi", "-o", "json").stdout, lambda stdout: request_id in stdout)
    assert hosts.link("pi") == hosts.link("pi", "good")
    until(lambda: fleet["pi"].run("pgrep", "-f", "^/bin/sleep 77001", check=False).stdout)


def test_a_coordinator_upgrades_both_roles_of_its_machine(hosts: Hosts) -> None:
    release = hosts.signed_again(hosts.first)
    result = hosts.result("vps", hosts.request("vps", release, role="coordinator"))
    assert (result.outcome, result.message) == ("Installed", "")
    hosts.wait_for_report("vps", release, "")


def test_a_boot_removes_all_other_releases(hosts: Hosts) -> None:
    hosts.fleet.power_off("pi")
    hosts.fleet.power_on("pi")
    expected = sorted(["current", "good", hosts.link("pi"), "upgrade.json"])
    until(lambda: hosts.fleet["pi"].run("ls", "/opt/cloudless").stdout.split(), lambda seen: seen == expected)
