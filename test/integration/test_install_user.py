"""The line that `join` prints, run by an ordinary user. `test_android.py` runs it in Termux.

The release is signed and downloaded as any other, but its programs are this checkout's.
"""

from __future__ import annotations

import contextlib
import json
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing

import psutil
import pytest

from cloudless.agent.rootless.namespaces import Namespaces
from cloudless.ctl.app import App
from cloudless.ctl.commands.upgrade.upload import upload
from cloudless.dev.fabric import LocalFabric
from cloudless.testing.fabric import running_fabric
from cloudless.testing.releases import new_key, release_of_checkout
from cloudless.testing.rootless import OrdinaryUser, ordinary_user
from cloudless.testing.waiting import until

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("install-user"), pytest.mark.timeout(400)]

PROGRAMS, STATE = ".local/lib/cloudless-agent", ".local/state/cloudless-agent"
SETTINGS = "metrics: {listen: '127.0.0.1:0'}\ndiscovery: {methods: [calls]}\nmesh: {open_port: false}\n"


@pytest.fixture(scope="module")
def fabric(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalFabric]:
    directory = tmp_path_factory.mktemp("install-user")
    release_of_checkout(directory / "release", new_key(directory))
    with running_fabric(directory, tag="clus", agents=(), with_containerd=False, in_process_ctl=True) as local:
        with closing(App(environment={"CLOUDLESS_CONFIG": str(local.context_file)})) as app:
            upload(app, directory / "release", current=True)
        yield local


@pytest.fixture
def user() -> Iterator[OrdinaryUser]:
    with ordinary_user() as made:
        script = (
            "mkdir -p .config/cloudless-agent; cat >.config/cloudless-agent/agent.yaml; printf 'umask 27' >.profile"
        )
        made.run("sh", "-c", script, stdin=SETTINGS)
        try:
            yield made
        finally:
            for service in ("service", "coordinator-service"):
                made.run("sh", f"{PROGRAMS}/{service}", "stop")
            for process in running(made):
                with contextlib.suppress(psutil.NoSuchProcess):
                    process.kill()
            Namespaces(made.home / STATE / "agent").stop()


def running(user: OrdinaryUser) -> list[psutil.Process]:
    found = psutil.process_iter(["environ", "status"])
    return [
        each
        for each in found
        if (each.info["environ"] or {}).get("HOME") == str(user.home) and each.info["status"] != psutil.STATUS_ZOMBIE
    ]


def succeeds(done: subprocess.CompletedProcess[str]) -> str:
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def runtimes(fabric: LocalFabric, name: str) -> set[str]:
    fabric.wait_for(lambda: name in fabric.ready_nodes(), what=f"{name} to be ready")
    (node,) = [each["node"] for each in fabric.get("nodes") if each["node"]["id"] == name]
    return {each["name"] for each in node["device"]["runtimes"] if each.get("available")}


def uninstall(fabric: LocalFabric, user: OrdinaryUser, **options: object) -> None:
    succeeds(user.run("sh", f"{PROGRAMS}/install", "--uninstall", "--purge", **options))
    fabric.wait_for(lambda: not running(user), what="the user's processes to exit")
    assert list(user.home.rglob("*cloudless*")) == []
    assert (user.home / ".profile").read_text() == "umask 27\n"


def test_a_user_gets_containers_that_start_at_login_and_leaves_nothing_behind(fabric, user: OrdinaryUser) -> None:
    said = succeeds(user.run("sh", stdin=fabric.ctl("join", "laptop").stdout))
    assert "runs containers without root" in said
    assert "cannot enforce cpu, memory, pids limits" in said
    assert "containerd" in runtimes(fabric, "laptop")
    succeeds(user.run(".local/bin/cloudless-agent", "owner", "show"))
    succeeds(user.run(f"{PROGRAMS}/service", "stop"))
    (started := user.home / STATE / "agent/listen.json").unlink()
    succeeds(user.run("sh", "-c", ". ./.profile"))
    fabric.wait_for(started.exists, what="the agent to start at login")
    uninstall(fabric, user)


def test_the_last_lines_say_what_a_node_runs_and_the_command_that_adds_containers(fabric, user: OrdinaryUser) -> None:
    user.allow_rootless(False)
    *_, runs, more = succeeds(user.run("sh", stdin=fabric.ctl("join", "plain").stdout)).splitlines()
    assert runs == "This node runs programs and WebAssembly modules."
    as_root, as_user = more.removeprefix("To add containers, run: ").split(" && ")
    assert as_root == "sudo usermod --add-subuids 100000-165535 --add-subgids 100000-165535 owner"
    assert "runs as before" in user.run("sh", stdin=as_user).stderr
    user.allow_rootless()

    fabric.ctl("apply", "-f", "-", "--wait", stdin=PATIENT)
    until(lambda: "patient" in user.run(f"{PROGRAMS}/agent", "owner", "status").stdout, what="the replica")
    replica = sleepers()
    assert "cloudlessctl drain" in user.run("sh", stdin=as_user).stderr
    assert (sleepers(), "containerd" in runtimes(fabric, "plain")) == (replica, False)
    fabric.ctl("delete", "workload", "patient", "--wait")
    until(lambda: "No replica" in user.run(f"{PROGRAMS}/agent", "owner", "status").stdout, what="an idle node")

    assert "This node runs containers without root" in succeeds(user.run("sh", stdin=as_user))
    fabric.wait_for(lambda: "containerd" in runtimes(fabric, "plain"), what="containers")
    (user.home / STATE / "agent/rootless/of-a-container").mkdir(mode=0o700)  # which the user cannot read
    succeeds(user.run("sh", stdin=fabric.ctl("join", "plain").stdout))
    (user.home / STATE / "agent/rootless/of-a-container").rmdir()
    uninstall(fabric, user)


@pytest.mark.soak
def test_a_new_node_whose_namespaces_cannot_be_entered_runs_processes(fabric, user: OrdinaryUser) -> None:
    said = succeeds(
        user.run("sh", stdin=fabric.ctl("join", "shut").stdout, setup="mount --bind /bin/false /bin/nsenter")
    )
    assert "This node runs programs and" in said
    assert "process" in runtimes(fabric, "shut")
    assert not Namespaces(user.home / STATE / "agent").processes()
    uninstall(fabric, user)


@pytest.mark.soak
def test_a_refused_token_is_reported(fabric, user: OrdinaryUser) -> None:
    made = json.loads(fabric.ctl("join", "other", "--ttl", "2h", "-o", "json").stdout)
    done = user.run("sh", stdin=made["command"].replace("--name other", "--name wrong"))
    assert done.returncode == 1
    assert "the agent does not start" in done.stderr
    assert "admits nodes named other, not wrong" in done.stderr
    assert "cloudless" not in (user.home / ".profile").read_text(), "it would join at a later login"
    assert "wrong" not in (user.home / ".config/cloudless-agent/agent.yaml").read_text()
    uninstall(fabric, user)


# It notes a graceful stop where its log is kept.
PATIENT = """\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: patient, labels: {cloudless.dev/batch: "true"}}
spec:
  replicas: 1
  containers:
    - {name: main, process: [/bin/sh, -c, "trap 'echo farewell; exit' TERM; sleep 77003 & wait"]}
"""


def loopback_coordinator() -> str:
    """Returns the settings of a coordinator on free ports."""
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(3)]
        api, enroll, member = (f"127.0.0.1:{each.getsockname()[1]}" for each in sockets)
    listen = {"api": api, "enroll": enroll, "member": member, "http": ""}
    return f"listen: {json.dumps(listen)}\nmetrics: {{listen: '127.0.0.1:0'}}\ndiscovery: {{methods: [calls]}}\n"


def sleepers() -> list[int]:
    found = psutil.process_iter(["cmdline"])
    return [each.pid for each in found if each.info["cmdline"] == ["sleep", "77003"]]


@pytest.mark.soak
def test_a_user_runs_both_roles_and_stops_each_without_losing_anything(user: OrdinaryUser) -> None:
    release_of_checkout(release := user.directory / "release", new_key(user.directory))
    user.write(user.home / ".config/cloudless-agent/coordinator.yaml", loopback_coordinator())

    def install(*arguments: str, stdin: str = "") -> str:
        return succeeds(user.run("sh", str(release / "install"), "--user", *arguments, stdin=stdin))

    def ctl(*arguments: str, stdin: str = "") -> str:
        return succeeds(user.run(f"{PROGRAMS}/current/bin/cloudlessctl", *arguments, stdin=stdin))

    def coordinator() -> str:
        return user.run(f"{PROGRAMS}/coordinator-service", "status").stdout.strip()

    assert "The coordinator starts when you log in" in install("--role", "coordinator")
    first = (user.home / STATE / "coordinator-service.pid").read_text()
    ctl("config", "import", f"{STATE}/coordinator/admin.yaml")
    token = json.loads(ctl("token", "create", "--node", "own", "-o", "json"))["jwt"]
    install("--role", "agent", "--name", "own", "--join-token-file", "-", stdin=token)
    assert (user.home / STATE / "coordinator-service.pid").read_text() == first
    ctl("apply", "-f", "-", "--wait", stdin=PATIENT)
    until(sleepers, what="the replica to run")

    for _ in range(2):
        assert "The agent is stopped" in install("--stop")
        until(lambda: not running(user) and not sleepers(), what="the user's processes to exit")
    assert "No replica runs here" in user.run(f"{PROGRAMS}/agent", "owner", "status").stdout
    assert (user.home / ".profile").read_text() == "umask 27\n"
    assert any(b"farewell" in log.read_bytes() for log in (user.home / STATE / "agent").rglob("*.log") if log.is_file())

    install("--role", "agent")
    assert coordinator() == "stopped"
    install("--role", "coordinator")
    until(sleepers, what="the replica to run again", timeout_s=60)
    assert "The agent is still running" in install("--stop", "--role", "coordinator")
    assert sleepers()

    done = user.run("sh", f"{PROGRAMS}/install", "--uninstall", "--purge")
    assert (done.returncode, "the fabric is destroyed" in done.stderr) == (0, True), done.stderr
    assert not (user.home / STATE).exists()
