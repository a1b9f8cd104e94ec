"""One command upgrades three booted hosts under load, and a release that fails goes no further than one machine.

Runs as root in `make test-hosts`. The tests build on each other, in the order of this file.
"""

import json
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import httpx
import pytest

from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.release import building, metadata, signing
from cloudless.testing import last_release, releases, waiting
from cloudless.testing.fixtures import fleet as hosts
from cloudless.testing.fixtures.fleet import Fleet
from cloudless.testing.fixtures.registry import DebianRegistry, make_image, shell_layer

pytestmark = pytest.mark.timeout(1800)

# Each replica of web serves its node's name, and calls the service by name. Those of idle could move to any node.
COMPOSE = """
name: hello
services:
  web:
    image: {image}
    command:
      - sh
      - -c
      - |
        echo $$CLOUDLESS_NODE >/dev/shm/index.html
        while sleep 0.1; do
          said=$$(busybox timeout 20 busybox wget -qO- http://web:8080/ 2>&1) && echo ok ||
            echo "$$(busybox date +%T) $$said"
        done >>/dev/shm/calls &
        exec httpd -f -p 8080 -h /dev/shm
    restart: always
    expose: ["8080"]
    deploy: {{mode: global}}
    labels: ["traefik.http.routers.web.rule=Host(`hello.test`)"]
  idle:
    image: {image}
    command: [sleep, "77002"]
    restart: always
    deploy: {{replicas: 3}}
"""
ROOT = Path(__file__).parents[2]


@pytest.fixture(scope="module")
def release() -> Path:
    return building.ensure_release([metadata.this_architecture()], progress=print)


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory, release: Path) -> Iterator[Fleet]:
    with serving(tmp_path_factory, release, Path(sys.executable).parent) as fleet:
        yield fleet


@contextmanager
def serving(tmp_path_factory: pytest.TempPathFactory, release: Path, programs: Path) -> Iterator[Fleet]:
    """A fabric of this release with the app, set up by the `cloudlessctl` in `programs`."""
    assert not hosts.missing()
    with ExitStack() as stack:
        fleet = stack.enter_context(hosts.fresh_hosts(tmp_path_factory.mktemp("fleet")))
        registry = DebianRegistry(tmp_path_factory.mktemp("registry"), tls=True, host=fleet.net.gateway)
        stack.callback(registry.stop)
        registry.start()
        for name in hosts.HOSTS:
            fleet[name].run("tee", "-a", "/etc/ssl/certs/ca-certificates.crt", stdin=registry.authority.read_text())
        fleet.programs = programs
        fleet.form(release)
        file = fleet.directory / "compose.yaml"
        file.write_text(COMPOSE.format(image=registry.push("hello", "1", make_image([shell_layer()]))))
        fleet.ctl("compose", "-f", str(file), "up", "-d")
        settle(fleet, *hosts.HOSTS)
        yield fleet


def variant(release: Path, directory: Path, version: str, files: dict[str, bytes] | None = None) -> str:
    releases.variant(release, directory / version, signing.load_key(signing.key_path()), version=version, files=files)
    return str(directory / version)


until = partial(waiting.until, timeout_s=300, poll_s=1)


def get(fleet: Fleet) -> str:
    """The node that answered through the ingress, or the failure."""
    url = f"http://{fleet.net.address('vps')}/"
    try:
        response = httpx.get(url, headers={"Host": "hello.test"}, trust_env=False, verify=False, timeout=20)
    except httpx.TransportError as error:
        return f"{time.strftime('%T')} {error!r}"
    return response.text.strip() if response.status_code == 200 else f"{time.strftime('%T')} {response.status_code}"


def server(fleet: Fleet, name: str) -> str:
    return fleet[name].run("pgrep", "-x", "httpd", "--oldest").stdout.strip()


def containers(fleet: Fleet, name: str) -> list[str]:
    """The id, process and state of each, from containerd itself."""
    listed = (
        fleet[name].run("sh", "-ec", 'for each in $(ctr namespaces ls -q); do ctr -n "$each" tasks ls; done').stdout
    )
    return sorted(" ".join(line.split()) for line in listed.splitlines() if not line.startswith("TASK"))


def idle(fleet: Fleet, name: str) -> int:
    return int(fleet[name].run("pgrep", "--count", "-f", "^sleep 77002", check=False).stdout)


def calls(fleet: Fleet, name: str) -> list[str]:
    return fleet[name].run("cat", f"/proc/{server(fleet, name)}/root/dev/shm/calls").stdout.splitlines()


def settle(fleet: Fleet, *names: str) -> None:
    until(lambda: {get(fleet) for _ in range(12)}, lambda seen: seen == set(names), what=f"answers from {names}")
    until(lambda: all(calls(fleet, name)[-20:] == ["ok"] * 20 for name in names), what="calls by name")


@contextmanager
def under_load(fleet: Fleet, *names: str) -> Iterator[None]:
    """Fails if a request fails, or if a container on these hosts starts or stops."""
    before = {name: containers(fleet, name) for name in names}
    skipped = {name: len(calls(fleet, name)) for name in names}
    answers, stop, began_s = [], threading.Event(), time.monotonic()
    assert all(before.values())

    def load() -> None:
        while not stop.wait(0.05):
            answers.append(get(fleet))

    thread = threading.Thread(target=load)
    thread.start()
    try:
        yield
        time.sleep(3)
    finally:
        stop.set()
        thread.join()
    print(f"{time.monotonic() - began_s:.0f} s under load, with {sum(map(len, before.values()))} containers")
    assert {name: containers(fleet, name) for name in names} == before
    by_name = [f"{name}: {line}" for name in names for line in calls(fleet, name)[skipped[name] :]]
    failed = [each for each in answers if each not in names] + [each for each in by_name if not each.endswith(": ok")]
    print(f"{len(answers)} requests through the ingress, {len(by_name)} by name, failed: {len(failed)}", *failed[:40])
    assert not failed
    assert min(len(answers), len(by_name)) > 50


def status(fleet: Fleet) -> dict[str, Any]:
    return json.loads(fleet.ctl("upgrade", "--status", "-o", "json", check=False).stdout)


def states(status: dict[str, Any]) -> dict[str, str]:
    return {each["machine"].replace("node/", ""): each["state"] for each in status["machines"]}


def installed(fleet: Fleet) -> dict[str, str]:
    """Read from the hosts themselves."""
    read = {name: fleet[name].run("cat", "/opt/cloudless/current/targets.json").stdout for name in hosts.HOSTS}
    return {name: json.loads(text)["signed"][metadata.FIELD]["version"] for name, text in read.items()}


def agents(fleet: Fleet) -> dict[str, str]:
    show = ("systemctl", "show", "-P", "InvocationID", "cloudless-agent")
    return {name: fleet[name].run(*show).stdout for name in hosts.HOSTS}


def test_a_fabric_of_the_last_release_is_upgraded_to_this_tree_under_load(
    tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest
) -> None:
    old = last_release.LAST.signed(metadata.this_architecture())
    release = request.getfixturevalue("release")  # signed later, as a successor is
    with serving(tmp_path_factory, old, last_release.LAST.programs()) as fleet:
        assert installed(fleet) == dict.fromkeys(hosts.HOSTS, last_release.VERSION)
        fleet.programs = Path(sys.executable).parent
        with under_load(fleet, *hosts.HOSTS):
            done = fleet.ctl("upgrade", str(release), "--yes")
            print(done.stdout, done.stderr)
        assert installed(fleet) == dict.fromkeys(hosts.HOSTS, metadata.load(release).version)
        members = json.loads(fleet.ctl("cluster", "status", "-o", "json").stdout)["coordinators"]
        assert [each["coordinator"]["schema"] for each in members] == [SCHEMA]
        with under_load(fleet, *hosts.HOSTS):  # the same files mean the same to the new release
            fleet.ctl("compose", "-f", str(fleet.directory / "compose.yaml"), "up", "-d")
            time.sleep(5)
        print(fleet.ctl("doctor").stdout)


def test_one_command_upgrades_under_load_and_a_node_that_was_off_follows(
    fleet: Fleet, release: Path, tmp_path: Path
) -> None:
    new = variant(release, tmp_path, "90.1.0")
    fleet.power_off("pi")
    try:
        until(
            lambda: fleet.ctl("get", "node", "pi").stdout,
            lambda stdout: "Unreachable" in stdout,
            what="pi to be missed",
        )
        until(lambda: idle(fleet, "vps") + idle(fleet, "pc"), lambda seen: seen == 3, what="its replica to be replaced")
        settle(fleet, "vps", "pc")
        with under_load(fleet, "vps", "pc"):
            done = fleet.ctl("upgrade", new, "--yes")
            print(done.stdout, done.stderr)
        found = status(fleet)
    finally:
        fleet.power_on("pi")
        until(lambda: states(status(fleet))["pi"], lambda seen: seen == "Done", what="pi to follow")
        settle(fleet, *hosts.HOSTS)
    assert {name for name, state in states(found).items() if state != "Done"} == {"pi"}
    fleet["vps"].run("test", "-s", found["upgrade"]["backup"].partition(":")[2])
    assert installed(fleet) == dict.fromkeys(hosts.HOSTS, "90.1.0")
    skews = [line for line in fleet.ctl("doctor", check=False).stdout.splitlines() if "version skew" in line]
    assert all("cloudlessctl is" in line for line in skews), skews  # only the client is older


def test_unsigned_altered_and_older_releases_are_refused(fleet: Fleet, release: Path, tmp_path: Path) -> None:
    before = status(fleet), agents(fleet)
    for name in ("unsigned", "altered"):
        signed = releases.tiny_release(tmp_path / name, signing.load_key(signing.key_path()), "99.0.0")
    (tmp_path / "altered" / signed.bundle("amd64").name).write_bytes(b"other")
    targets = tmp_path / "unsigned/targets.json"
    targets.write_text(json.dumps(json.loads(targets.read_text()) | {"signatures": []}))
    releases.tiny_release(tmp_path / "foreign", releases.new_key(tmp_path), "99.0.0")
    for directory, cause in (
        (tmp_path / "unsigned", "has no signature"),
        (tmp_path / "altered", "does not have its signed size"),
        (tmp_path / "foreign", "not signed by the pinned key"),
        (release, "is older than 90.1.0"),
    ):
        refused = fleet.ctl("upgrade", str(directory), "--yes", check=False)
        assert (refused.returncode, cause in refused.stderr) == (1, True), refused.stderr
    assert (status(fleet), agents(fleet)) == before


def failing(module: str, unless_on: str = "", after_s: int = 0) -> dict[str, bytes]:
    fail = f"print('broken on purpose', flush=True); __import__('time').sleep({after_s}); raise SystemExit(1)"
    check = f"\nif __import__('socket').gethostname() != {unless_on!r}:\n    {fail}\n"
    return {f"cloudless/{module}": (ROOT / module).read_bytes() + check.encode()}


def with_the_next_schema() -> dict[str, bytes]:
    """If its coordinator announced that schema during the trial, the previous release could not start again."""
    source, line = (ROOT / "coordinator/core/schemas.py").read_text(), "\nSCHEMA: Final = {}"
    assert line.format(SCHEMA) in source
    return {
        "cloudless/coordinator/core/schemas.py": source.replace(line.format(SCHEMA), line.format(SCHEMA + 1)).encode()
    }


@pytest.mark.parametrize(
    ("version", "files", "first", "kept"),
    [
        ("90.2.0", failing("coordinator/main.py"), "coordinator/", ()),
        ("90.3.0", failing("agent/main.py") | with_the_next_schema(), "coordinator/", ()),
        ("90.4.0", failing("agent/main.py", unless_on="vps"), "node/pc", ("vps",)),
        # pc is offline for the whole trial, far longer than the usual grace period of its replicas.
        ("90.4.1", failing("agent/main.py", unless_on="vps", after_s=9999), "node/pc", ("vps",)),
    ],
    ids=["coordinator", "agent", "agent-of-other-nodes", "agent-that-hangs"],
)
def test_a_release_that_does_not_start_goes_back_and_no_further(
    fleet: Fleet, release: Path, tmp_path: Path, version: str, files: dict[str, bytes], first: str, kept: tuple[str]
) -> None:
    broken, versions, before = variant(release, tmp_path, version, files), installed(fleet), agents(fleet)
    assert idle(fleet, "pc")
    with under_load(fleet, *hosts.HOSTS):
        done = fleet.ctl("upgrade", broken, "--yes", check=False)
        print(done.stdout, done.stderr)
        time.sleep(12)  # a further turn would have begun by now
    assert (done.returncode, "broken on purpose" in done.stderr) == (1, True)
    assert status(fleet)["upgrade"]["stop"]["machine"].startswith(first)
    assert installed(fleet) == versions | dict.fromkeys(kept, version)
    assert {name for name, now in agents(fleet).items() if now != before[name]} <= {"vps", first.partition("/")[2]}
    assert f"the upgrade to {version}" in fleet.ctl("doctor", check=False).stdout


def test_a_fixed_release_upgrades_every_host_under_load(fleet: Fleet, release: Path, tmp_path: Path) -> None:
    fixed = variant(release, tmp_path, "90.5.0", with_the_next_schema())
    with under_load(fleet, *hosts.HOSTS):
        fleet.ctl("upgrade", fixed, "--yes")
    assert installed(fleet) == dict.fromkeys(hosts.HOSTS, "90.5.0")
    members = json.loads(fleet.ctl("cluster", "status", "-o", "json").stdout)["coordinators"]
    assert [each["coordinator"]["schema"] for each in members] == [SCHEMA + 1]
