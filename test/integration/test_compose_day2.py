"""One script of day-2 steps under Docker Compose and under `cloudlessctl compose`, and the commands' own guarantees.

After each step the same services run, with the same image, variables and files in their volumes. Each service records
its starts there, so a missing or needless restart shows too. docs/compose-files.md lists each expected difference.
"""

from __future__ import annotations

import json
import os
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from cloudless.agent.volumes.disk import filesystems
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.testing import fork_server
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.fixtures import registry as images
from cloudless.testing.fixtures.docker import ROOT, running_docker
from cloudless.testing.missing import missing
from cloudless.testing.soak import variations

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("compose-day2"), pytest.mark.timeout(900)]

COMPOSE = ROOT / "build/compose/docker-compose"
SERVE = """#!/bin/sh
for place in /data /anonymous /image; do
    [ ! -d $place ] || echo "$(cat /version)$MODE" >> $place/starts
done
trap 'echo hup >> /data/signals' HUP
trap exit TERM
cp /version /data/index.html
httpd -p 80 -h /data
while :; do sleep 1000 & wait $!; done
"""
FACTS = """
until pidof sleep >/dev/null; do usleep 20000; done
echo "/version:$(cat /version)$MODE"; grep -rs . /data /anonymous /image
for place in /data /anonymous /image; do
    [ ! -e $place/starts ] || { cat $place/starts >> $place/seen; sort -uo $place/seen $place/seen; rm $place/starts; }
done
"""
FILES = {
    "bin/serve": SERVE,
    "bin/facts": f"#!/bin/sh{FACTS}",
    "bin/entry": '#!/bin/sh\nENTERED=yes exec "$@"\n',
    "etc/passwd": "root:x:0:0::/root:/bin/sh\napp:x:1500:1500::/home/app:/bin/sh\n",
    "etc/group": "root:x:0:\napp:x:1500:\nextra:x:1600:app\n",
}
PROGRAMS = ("grep", "pidof", "usleep", "id", "wget", "true", "cp", "rm", "sort")


def push(registry: images.DebianRegistry, version: str, tag: str = "1") -> str:
    files = {name: text.encode() for name, text in (FILES | {"version": version}).items()}
    layer = images.make_layer(files, links={f"bin/{name}": "busybox" for name in PROGRAMS})
    config = {"Entrypoint": ["/bin/entry"], "Volumes": {"/image": {}}}
    return registry.push(
        "app", tag, images.make_image([images.shell_layer(), layer], command=["serve"], settings=config)
    )


def project(image: str) -> dict[str, Any]:
    def service(name: str, **more: Any) -> dict[str, Any]:
        return {"image": image, "restart": "unless-stopped", "volumes": [f"{name}:/data"], **more}

    healthy = {"test": "pidof sleep", "interval": "200ms", "retries": 1000}
    db = {"condition": "service_healthy"}
    migrate = ["sh", "-c", "wget -q -O /dev/null db && echo migrated >> /data/migrations"]
    return {
        "name": "shop",
        "services": {
            "db": service("db", volumes=["db:/data", "/anonymous"], healthcheck=healthy),
            "migrate": service("db", restart="no", command=migrate, depends_on={"db": db}),
            "web": service("web", depends_on={"migrate": {"condition": "service_completed_successfully"}}),
            "worker": service("worker", depends_on={"db": db | {"restart": True}}),
            "tool": service("web", profiles=["tools"], depends_on={"db": db}),
        },
        "volumes": {"db": None, "web": None, "worker": None},
    }


@dataclass
class Tool:
    """One of the two commands, with the project's directory."""

    words: list[str]
    environment: dict[str, str]
    home: Path

    def start(self, line: str) -> Any:
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        command = [*self.words, *shlex.split(line)]
        return fork_server.popen(command, cwd=self.home, env=self.environment, text=True, **pipes)

    def __call__(self, line: str, *, code: int = 0, stdin: str = "") -> str:
        with self.start(line) as process:
            output, errors = process.communicate(stdin)
        assert process.returncode == code, f"{self.words[0]} {line}:\n{output}{errors}"
        return str(output)

    def facts(self) -> dict[str, list[str]]:
        """The lines of each file, by SERVICE:PATH."""
        found: dict[str, list[str]] = {}
        for service in self("ps --services --status running").split():
            for path, _, text in (line.partition(":") for line in self(f"exec -T {service} facts").splitlines()):
                found.setdefault(f"{service}:{path}", []).append(text)
        return found


@pytest.fixture(scope="module")
def registry(tmp_path_factory: pytest.TempPathFactory) -> Iterator[images.DebianRegistry]:
    with images.running(images.DebianRegistry(tmp_path_factory.mktemp("registry"))) as running:
        yield running


@pytest.fixture(scope="module")
def private(tmp_path_factory: pytest.TempPathFactory) -> Iterator[images.DebianRegistry]:
    directory = tmp_path_factory.mktemp("private")
    with images.running(images.DebianRegistry(directory, auth=images.basic_auth(directory))) as running:
        yield running


@pytest.fixture(scope="module")
def fabric(registry: images.DebianRegistry, private: images.DebianRegistry) -> Iterator[LocalFabric]:
    require_containerd()
    if why := filesystems.why_unavailable():
        missing(f"volumes: {why}")
    root = Path(tempfile.mkdtemp(prefix="cloudless-day2-"))
    root.chmod(0o711)
    settings = {"owner-disk": "32Gi", "device-class": "server", "registries-insecure": f"{registry.url},{private.url}"}
    plans = [AgentPlan("n1", 1, runtimes=("containerd",), settings=settings)]
    with running_fabric(root, tag="clday2", agents=plans, in_process_ctl=True) as local:
        yield local
    shutil.rmtree(root)


@pytest.fixture
def ours(fabric: LocalFabric, tmp_path: Path) -> Iterator[Tool]:
    (home := tmp_path / "shop").mkdir()
    environment = {**os.environ, "CLOUDLESS_CONFIG": str(fabric.context_file)}
    tool = Tool([str(fabric.programs / "cloudlessctl"), "compose"], environment, home)
    yield tool
    tool("down -v --remove-orphans")


@pytest.fixture
def theirs(ours: Tool, registry: images.DebianRegistry, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Tool]:
    directory = tmp_path_factory.mktemp("docker")  # short, for the engine's sockets
    with running_docker(directory, daemons=3) as docker, ExitStack() as stack:
        # The engine has its own loopback, where a second process serves the same repository.
        enter = ["nsenter", f"--net=/proc/{docker.process.pid}/ns/net", "--"]
        serve = ["docker-registry", "serve", str(registry.directory / "config.yml")]
        twin = stack.enter_context(
            subprocess.Popen([*enter, *serve], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        )
        stack.callback(twin.kill)
        yield Tool([str(COMPOSE)], docker.environment, ours.home)


@dataclass(frozen=True)
class Step:
    line: str
    edit: Callable[[dict[str, Any]], object] = lambda services: None
    code: int = 0
    stdin: str = ""
    prints: str | None = None
    differs: tuple[str, ...] = ()
    short: bool = False  # also in the short script, which the gate runs


def script(registry: images.DebianRegistry) -> list[Step]:
    restarted = ("web:/data/starts", "web:/image/starts")
    whoami = "sh -c 'echo $(id -u) $(id -G) $HOME $PWD $A $ENTERED'"
    return [
        Step("up -d", short=True),
        Step("up -d"),
        Step("up -d", lambda services: services["web"].update(environment={"MODE": "-edited"})),
        # Compose 2.26 also restarts a dependent without `restart: true`.
        Step("up -d", lambda services: services["db"].update(environment={"MODE": "-tuned"}), differs=restarted),
        Step(f"exec -T -u app -w /data -e A=b db {whoami}", prints="1500 1500 1600 /home/app /data b\n"),
        Step(
            "run --rm -T web sh -c 'cat >> /data/given; echo out; echo err >&2; exit 7'",
            code=7,
            stdin="x\n",
            prints="out\n",
        ),
        Step("stop", short=True),
        Step("run --rm -T tool sh -c 'wget -q -O- db/migrations > /data/copy; echo $ENTERED'", prints="yes\n"),
        Step("start", short=True),
        Step("restart db", short=True),
        Step("stop web worker"),
        Step("up -d --no-deps web"),
        Step("kill db", short=True),
        Step("up -d", differs=restarted),  # Compose recreates a service after `--no-deps`
        Step("pull", lambda services: push(registry, "two")),
        Step("up -d", short=True),
        Step("up -d --remove-orphans", lambda services: services.update(jobs=services.pop("worker"))),
        Step("up -d", lambda services: services.pop("jobs")),
        Step("down --remove-orphans"),
        Step("up -d", differs=("db:/anonymous/seen", "db:/image/seen", "web:/image/seen")),
        Step("down -v", short=True),
        Step("up -d", short=True),
    ]


@pytest.mark.parametrize("length", variations(["short", "whole"]))
def test_each_step_leaves_the_same_services_and_data_as_docker(
    ours: Tool, theirs: Tool, registry: images.DebianRegistry, length: str
) -> None:
    content = project(push(registry, "one"))
    for number, step in enumerate(script(registry), 1):
        if length == "short" and not step.short:
            continue
        step.edit(content["services"])
        (ours.home / "compose.yaml").write_text(json.dumps(content))

        def take(tool: Tool, step: Step = step) -> dict[str, list[str]]:
            output = tool(step.line, code=step.code, stdin=step.stdin)
            assert step.prints in (None, output), tool.words[0]
            return tool.facts()

        with ThreadPoolExecutor(2) as pool:
            found, expected = pool.map(take, (ours, theirs))
        differing = {key for key in {*found, *expected} if found.get(key) != expected.get(key)}
        shown = {key: (found.get(key), expected.get(key)) for key in differing}
        assert differing == set(step.differs), f"step {number}, {step.line}: (ours, Docker's) are {shown}"
    assert found["db:/data/migrations"] == ["migrated"]


@pytest.mark.soak
def test_exec_run_and_kill_keep_their_promises(
    ours: Tool, fabric: LocalFabric, registry: images.DebianRegistry
) -> None:
    content = project(push(registry, "one", "other"))
    services = content["services"]
    bare = images.make_image([images.make_layer({"bin/echo": images.BUSYBOX.read_bytes()})], command=["echo", "bare"])
    content["services"] = {
        "db": services["db"] | {"ports": ["18147:80"]},
        "once": services["tool"] | {"profiles": [], "command": "true", "restart": "no"},
        "bare": {"image": registry.push("bare", "1", bare), "profiles": ["tools"]},
    }
    file = ours.home / "compose.yaml"
    file.write_text(json.dumps(content))
    ours("up -d --wait")
    push(registry, "two", "other")

    def one_offs() -> list[dict[str, Any]]:
        return [each for each in fabric.get("workloads") if "-run-" in each["metadata"]["name"]]

    show = "sh -c 'echo $A $(id -u) $(cat /version) $(wget -qO- db); cat'"
    with ours.start(f"run -T -u app -e A=b db {show}") as run:
        assert run.stdout.readline() == "b 1500 one one\n", "it has the service's image, and `db` is the service"
        (service,) = (each for each in fabric.get("services") if each["metadata"]["name"] == "shop-db")
        assert "-run-" not in json.dumps(service)
        (job,) = one_offs()
        assert job["spec"]["completion"]["activeDeadline"], "it ends if the CLI is killed"
        ours("up -d --remove-orphans")
        assert run.communicate("still there")[0] == "still there"
    fabric.wait_for(lambda: not one_offs(), what="the job's deletion")
    assert ours("run --rm bare") == "bare\n"
    ours("run --rm --entrypoint '' db no-such-program", code=127)
    ours("run -d --rm --no-deps db sh -c 'echo run > /data/run'")
    ours("exec -d db sh -c 'sleep 1; echo exec > /data/exec'")
    ours("kill -s HUP db")
    read = "exec -w /data db sh -c 'cat run exec signals; true'"
    fabric.wait_for(lambda: ours(read) == "run\nexec\nhup\n", what="the detached commands and the signal")
    assert (
        "not in the image's /etc/passwd"
        in fabric.ctl("exec", "-u", "nobody", "service/shop-db", "id", check=False).stderr
    )

    assert "shop-once has exited with status 0" in fabric.ctl("apply", "-f", str(file)).stderr
    ours("stop -t 1")
    assert "shop-db is stopped" in fabric.ctl("apply", "-f", str(file)).stderr
    assert "Stopped" in fabric.ctl("get", "app", "shop").stdout
    findings = json.loads(fabric.ctl("doctor", "-o", "json", check=False).stdout)
    assert not [each for each in findings if "shop" in each["text"] and "no copy of" not in each["text"]]


@pytest.mark.parametrize("way", ["login", "field"])
@pytest.mark.soak
def test_a_private_registry_needs_one_command(ours: Tool, private: images.DebianRegistry, way: str) -> None:
    ours.environment |= {"DOCKER_CONFIG": str(ours.home), "TOKEN": images.PASSWORD}
    field = {"registries": {private.address: {"username": images.USER, "password": "${TOKEN}"}}}

    def up(version: str, flags: str = "") -> str:
        layers = [images.shell_layer(), images.make_layer({"version": version.encode()})]
        image = private.push(
            way, version, images.make_image(layers, command=["sleep", "1000"]), headers=images.basic_header()
        )
        services = {"web": {"image": image, "stop_grace_period": "0s", "volumes": ["data:/data"]}}
        content = {"name": way, "services": services, "volumes": {"data": None}}
        (ours.home / "compose.yaml").write_text(json.dumps(content | {"x-cloudless": field if way == "field" else {}}))
        ours(f"up -d {flags}")
        return ours("exec -T web cat /version")

    (config := ours.home / "config.json").write_text(images.docker_config(private.address))
    assert up("1", "--with-registry-auth" * (way == "login")) == "1"
    config.unlink()
    assert up("2") == "2"


@pytest.mark.soak
def test_a_service_in_the_network_of_another_stops_and_starts_alone(
    ours: Tool, registry: images.DebianRegistry
) -> None:
    image = registry.push("guest", "1", images.make_image([images.shell_layer()], command=["sleep", "1000"]))
    vpn = {"image": image, "stop_grace_period": "0s"}
    services = {"vpn": vpn} | dict.fromkeys("ab", vpn | {"network_mode": "service:vpn"})
    (ours.home / "compose.yaml").write_text(json.dumps({"name": "media", "services": services}))

    def running_after(line: str) -> str:
        ours(line)
        return " ".join(ours("ps --services --status running").split())

    ours("up -d")
    ours("exec -T vpn sh -c 'echo same >/marker'")
    steps = {"stop a": "b vpn", "kill b": "vpn", "start a": "a vpn", "restart a": "a vpn", "kill -s CONT a": "a vpn"}
    steps |= {"up -d": "a b vpn", "down b": "a vpn"}
    assert {line: running_after(line) for line in steps} == steps
    assert (ours("exec -T vpn cat /marker"), ours("ps --services --status exited")) == ("same\n", "b\n")
    assert [running_after(line) for line in ("stop vpn", "start vpn", "start")] == ["", "a vpn", "a b vpn"]
