"""Runs a fabric on one machine, with coordinators and agents as real processes.

`make demo`, the end-to-end tests, the chaos tests and the benchmarks use it. The processes write only below `directory`
and listen on ephemeral loopback ports. They are recorded in `processes.json`, so that another process (`make
demo-down`) can stop them.
"""

import dataclasses
import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol

import grpc
from grpc_health.v1 import health_pb2, health_pb2_grpc

from cloudless import contexts
from cloudless.api.v1 import control_pb2, control_pb2_grpc
from cloudless.core.nodes import own_machines
from cloudless.dev.polling import TIMEOUT_S, poll
from cloudless.dev.processes import ProcessId, end
from cloudless.errors import CloudlessError, DeadlineExceeded, FailedPrecondition
from cloudless.identity.channel import error_from_rpc, open_sync_channel

if TYPE_CHECKING:
    from cloudless.identity.credentials import Credentials

FIRST = "c1"

_POLL_S = 0.02
_CALL_S = 20.0
_PROBE_S = 5.0  # timeout of a call that is retried, and may go to a frozen coordinator
_AGENT_ENVIRONMENT = {  # earlier releases ignore the variables, and would refuse the flags
    "CLOUDLESS_STAND_IN": "0s",  # a stopped agent leaves no process
    "CLOUDLESS_OWNER_POWER": "any",  # the machine may be a laptop, whose battery and heat are not the fabric's concern
    "CLOUDLESS_OWNER_WHEN_HOT": "continue",
}
_LOOPBACK_INGRESS = {"ingress-listen": "127.0.0.1:0", "ingress-https-listen": "127.0.0.1:0"}
_LOOPBACK_STORAGE = {"storage-listen": "127.0.0.1:0", "storage-s3-listen": "127.0.0.1:0", "storage-s3-local-port": "0"}


@dataclass(frozen=True)
class AgentPlan:
    """Describes one agent of the fabric. `index` (1..250) determines its bridge and subnet."""

    name: str
    index: int
    region: str = "home"
    zone: str = ""
    runtimes: tuple[str, ...] = ("containerd", "process")
    settings: dict[str, str] = field(default_factory=dict)  # more flags: "owner-memory": "1Gi"
    labels: dict[str, str] = field(default_factory=dict)  # of its join token
    own: bool | None = True  # it is the user's own machine; None: nobody has said

    @property
    def token_labels(self) -> dict[str, str]:
        return self.labels if self.own is None else own_machines.label_for(own=self.own) | self.labels


class Hosts(Protocol):
    """Provides simulated hosts on one machine, each with its own address. `testing.underlay.Underlay` implements it."""

    def address(self, name: str) -> str: ...

    def enter(self, name: str) -> list[str]:
        """Returns the command prefix that runs a program on this host. It must exec the program."""
        ...


class LocalFabric:
    """Starts, stops and calls the processes of a local fabric. It is synchronous because its callers are scripts and
    tests that do one thing after another.

    `tag` (at most 8 characters) keeps names of bridges, cgroups and containerd namespaces of several fabrics on one
    machine apart.
    """

    def __init__(
        self,
        directory: Path,
        *,
        tag: str,
        subnet_prefix: str = "10.201",
        containerd_address: str = "",
        containerd_snapshotter: str = "overlayfs",
        coordinator_settings: dict[str, str] | None = None,
        hosts: Hosts | None = None,
        agent_hosts: Hosts | None = None,
    ) -> None:
        """`hosts` are the coordinators' hosts by id, and `agent_hosts` the agents' by name. By default, they run on the
        machine itself."""
        self.directory = directory
        self._hosts = hosts
        self._agent_hosts = agent_hosts
        self.tag = tag
        self.subnet_prefix = subnet_prefix
        self.containerd_address = containerd_address
        self.containerd_snapshotter = containerd_snapshotter
        self.coordinator_settings = coordinator_settings or {}
        self.programs = Path(sys.executable).parent  # where the programs are started from
        # It announces nothing on the machine's network. A variable, because older releases refuse the flag.
        self.discovery = {"CLOUDLESS_DISCOVERY_METHODS": "calls"}
        self.context_file = directory / "config.yaml"
        self._logs = directory / "logs"
        self._processes = directory / "processes.json"
        self._children: dict[str, subprocess.Popen[bytes]] = {}

    def started(self) -> dict[str, ProcessId]:
        """Returns the processes that were started and not yet stopped, by name. Some may have exited."""
        if not self._processes.exists():
            return {}
        return {name: ProcessId(**known) for name, known in json.loads(self._processes.read_text()).items()}

    def alive(self, name: str) -> bool:
        process = self.started().get(name)
        return process is not None and process.alive()

    def pid(self, name: str) -> int:
        return self.started()[name].pid

    def log_file(self, name: str) -> Path:
        return self._logs / f"{name}.log"

    def popen(self, argv: Sequence[str], **options: Any) -> subprocess.Popen[Any]:
        """Starts every process of the fabric. Tests override it with a faster way."""
        return subprocess.Popen(argv, **options)

    def _run(self, argv: Sequence[str], stdin: str | None = None, **options: Any) -> subprocess.CompletedProcess[str]:
        """Runs the command to its end and returns its status and text output, without raising on failure."""
        given, pipe = subprocess.DEVNULL if stdin is None else subprocess.PIPE, subprocess.PIPE
        with self.popen(argv, stdin=given, stdout=pipe, stderr=pipe, text=True, **options) as process:
            try:
                out, err = process.communicate(stdin)
            except BaseException:
                process.kill()
                raise
        return subprocess.CompletedProcess(argv, process.returncode, out, err)

    def spawn(self, name: str, argv: Sequence[str], *, environment: dict[str, str] | None = None) -> int:
        """Starts a process in its own session, with its output in `logs/NAME.log`; idempotent while it lives."""
        if self.alive(name):
            return self.pid(name)
        self._logs.mkdir(parents=True, exist_ok=True)
        with self.log_file(name).open("ab") as log:
            child = self.popen(
                list(argv),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                env={**os.environ, **self.discovery, **(environment or {})},
            )
        self._children[name] = child
        process = ProcessId.of(child.pid) or ProcessId(child.pid, 0)
        self._remember({**self.started(), name: process})
        return child.pid

    def stop(self, name: str, *, number: int = signal.SIGTERM, timeout_s: float = 20.0) -> None:
        """Signals a process that was started here and waits for it to exit, killing it after `timeout_s`.

        Raises DeadlineExceeded if it still does not exit.
        """
        process = self.started().get(name)
        if process is not None and not end(process, grace_ms=int(timeout_s * 1000), signals=(number, signal.SIGKILL)):
            raise DeadlineExceeded(f"{name} (process {process.pid}) does not exit")
        if name in self._children:
            self._children.pop(name).wait()
        self._remember({k: v for k, v in self.started().items() if k != name})

    def stop_together(self, names: Sequence[str]) -> None:
        """Stops several processes in parallel."""
        with ThreadPoolExecutor(max_workers=8) as pool:
            # processes.json is updated only afterwards, from this thread
            processes = self.started()
            known = [processes[name] for name in names if name in processes]
            ended = list(pool.map(lambda process: end(process, grace_ms=20_000), known))
        for name in names:
            self.stop(name)
        if not all(ended):
            raise DeadlineExceeded("a process does not exit")

    def kill(self, name: str) -> None:
        """Sends SIGKILL, to simulate a power cut of this one process."""
        self.stop(name, number=signal.SIGKILL)

    def wait_ended(self, name: str, *, timeout_s: float = 60.0) -> int:
        """Waits for a process to exit and returns its status. Raises DeadlineExceeded on timeout."""
        child = self._children[name]
        try:
            code = child.wait(timeout_s)
        except subprocess.TimeoutExpired:
            raise DeadlineExceeded(f"{name} (process {child.pid}) does not exit") from None
        self.stop(name)
        return code

    def _remember(self, processes: dict[str, ProcessId]) -> None:
        """Atomically writes the ids of the started processes to their file."""
        self.directory.mkdir(parents=True, exist_ok=True)
        temporary = self._processes.with_suffix(".tmp")
        temporary.write_text(json.dumps({name: dataclasses.asdict(known) for name, known in processes.items()}))
        temporary.replace(self._processes)

    @staticmethod
    def coordinator_process(coordinator_id: str) -> str:
        """Returns the name of the coordinator's process and directory: `coordinator` for the first one."""
        return "coordinator" if coordinator_id == FIRST else f"coordinator-{coordinator_id}"

    def coordinators(self) -> list[str]:
        """Returns the sorted ids of the coordinators that were started and not stopped."""
        names = [name for name in self.started() if name == "coordinator" or name.startswith("coordinator-")]
        return sorted(FIRST if name == "coordinator" else name.removeprefix("coordinator-") for name in names)

    def coordinator_data(self, coordinator_id: str = FIRST) -> Path:
        return self.directory / self.coordinator_process(coordinator_id)

    def start_coordinator(
        self, coordinator_id: str = FIRST, *, settings: dict[str, str] | None = None, timeout_s: float = 60.0
    ) -> None:
        """Starts a coordinator, unless it is running, and waits until it listens. The first one is serving by then, and
        its admin context becomes the current one in `config.yaml`. Any other needs `add_coordinator` once. `settings`
        override the common coordinator settings."""
        name = self.coordinator_process(coordinator_id)
        if self.alive(name):
            return
        self.spawn_coordinator(coordinator_id, settings=settings)
        data = self.coordinator_data(coordinator_id)
        listening = data / "listen.json"
        self.wait_for(listening.exists, what=f"{name} to listen", timeout_s=timeout_s, process=name, poll_s=_POLL_S)
        if not self.context_file.exists():
            self.ctl("config", "import", str(data / "admin.yaml"))

    def spawn_coordinator(self, coordinator_id: str = FIRST, *, settings: dict[str, str] | None = None) -> None:
        """Starts a coordinator like `start_coordinator`, but without waiting; for one that is expected to exit
        (`wait_ended`)."""
        name = self.coordinator_process(coordinator_id)
        data = self.coordinator_data(coordinator_id)
        addresses = self._known_addresses(coordinator_id)
        host, enter = "127.0.0.1", []
        if self._hosts is not None:
            host, enter = self._hosts.address(coordinator_id), self._hosts.enter(coordinator_id)
        flags = {
            "id": coordinator_id,
            "data-dir": str(data),
            # the same ports after a restart: agents, contexts and the other coordinators know them
            "listen-api": addresses.get("api") or f"{host}:{self._new_port()}",
            "listen-enroll": addresses.get("enroll") or f"{host}:{self._new_port()}",
            "listen-member": addresses.get("member") or f"{host}:{self._new_port()}",
            "metrics-listen": addresses.get("metrics", f"127.0.0.1:{self._new_port()}"),
            "network-own-subnets": f"{self.subnet_prefix}.0.0/16",  # covers the agents' subnets
            **self.coordinator_settings,
            **(settings or {}),
        }
        if flags.get("listen-http", "").endswith(":0") and "http" in addresses:
            flags["listen-http"] = addresses["http"]
        if coordinator_id == FIRST:
            flags["admin-context"] = str(data / "admin.yaml")
        elif (token_file := self._token_file(coordinator_id)).exists():
            flags["join-token-file"] = str(token_file)
        (data / "listen.json").unlink(missing_ok=True)
        self.spawn(name, [*enter, str(self.programs / "cloudless-coordinator"), *_flags(flags)])

    def _new_port(self) -> int:
        """Returns the port for a listener at a coordinator's first start; 0 means any."""
        return 0

    def start_coordinators(self, count: int, *, timeout_s: float = 60.0) -> list[str]:
        """Starts the coordinators c1 to cN as one fabric. Returns their ids once all are ready voters and the context
        lists them all."""
        self.start_coordinator()
        ids = [f"c{number}" for number in range(1, count + 1)]
        for coordinator_id in ids[1:]:
            self.add_coordinator(coordinator_id)
        self.wait_voters(ids, timeout_s=timeout_s)
        for coordinator_id in ids:
            self.wait_coordinator(coordinator_id, timeout_s=timeout_s)
        self.refresh_context()
        return ids

    def add_coordinator(self, coordinator_id: str, *, token: str = "", settings: dict[str, str] | None = None) -> None:
        """Admits a new coordinator and starts it. It becomes a voter automatically. `token` is its token from
        `cloudlessctl cluster add`; by default one is created."""
        token_file = self._token_file(coordinator_id)
        if token:
            _write_secret(token_file, token)
        elif not token_file.exists() and not (self.coordinator_data(coordinator_id) / "bootstrap.done").exists():
            answer = self.call("ClusterService", "AddCoordinator", control_pb2.AddCoordinatorRequest(id=coordinator_id))
            _write_secret(token_file, answer.jwt)
        self.start_coordinator(coordinator_id, settings=settings)

    def stop_coordinator(self, coordinator_id: str = FIRST) -> None:
        self.stop(self.coordinator_process(coordinator_id))

    def kill_coordinator(self, coordinator_id: str = FIRST) -> None:
        self.kill(self.coordinator_process(coordinator_id))

    def address(self, coordinator_id: str = FIRST, listener: str = "api") -> str:
        """Returns the host:port of one of a coordinator's listeners: api, enroll, http, member or metrics."""
        return self._known_addresses(coordinator_id)[listener]

    def status(self, coordinator_id: str = FIRST, *, timeout_s: float = _CALL_S) -> Any:
        """Returns the cluster status as this coordinator reports it (GetStatusResponse)."""
        request = control_pb2.GetStatusRequest()
        return self.call("ClusterService", "GetStatus", request, coordinator_id=coordinator_id, timeout_s=timeout_s)

    def leader(self, *, timeout_s: float = 60.0) -> str:
        """Waits for a coordinator that reports itself as the leader, and returns its id."""

        def leading() -> str:
            """Returns the id of the coordinator that reports itself as leader, or an empty string."""
            for coordinator_id in self.coordinators():
                try:
                    if self.status(coordinator_id, timeout_s=_PROBE_S).role == "leader":
                        return coordinator_id
                except CloudlessError:
                    continue
            return ""

        return str(self.wait_for(leading, what="a leader", timeout_s=timeout_s))

    def wait_voters(self, ids: Sequence[str], *, timeout_s: float = 60.0) -> None:
        """Returns when exactly these coordinators vote."""

        def voters() -> bool:
            """Returns whether the leader's voters are exactly the expected coordinators."""
            views = self.status(self.leader(timeout_s=timeout_s)).coordinators
            return sorted(view.coordinator.id for view in views if view.role in ("leader", "voter")) == sorted(ids)

        self.wait_for(voters, what=f"{', '.join(ids)} to vote", timeout_s=timeout_s, retry=(CloudlessError,))

    def wait_coordinator(self, coordinator_id: str = FIRST, *, timeout_s: float = 60.0) -> None:
        """Waits until the coordinator reports that it is ready: it has caught up and knows a leader."""

        def serving() -> bool:
            with open_sync_channel(self.address(coordinator_id), self._credentials()) as channel:
                answer = health_pb2_grpc.HealthStub(channel).Check(health_pb2.HealthCheckRequest(), timeout=_PROBE_S)
            return bool(answer.status == health_pb2.HealthCheckResponse.SERVING)

        name = self.coordinator_process(coordinator_id)
        self.wait_for(serving, what=f"{name} to serve", timeout_s=timeout_s, process=name, retry=(grpc.RpcError,))

    def call(
        self, service: str, method: str, request: Any, *, coordinator_id: str = "", timeout_s: float = _CALL_S
    ) -> Any:
        """Makes one RPC as the admin, to one coordinator or to the first that answers. Raises CloudlessError."""
        asked = [coordinator_id] if coordinator_id else self.coordinators()
        failure: CloudlessError = FailedPrecondition("no coordinator was started")
        for name in asked:
            with open_sync_channel(self.address(name), self._credentials()) as channel:
                stub = getattr(control_pb2_grpc, f"{service}Stub")(channel)
                try:
                    return getattr(stub, method)(request, timeout=timeout_s)
                except grpc.RpcError as error:
                    failure = error_from_rpc(error)
            if not failure.retryable:
                break
        raise failure

    def refresh_context(self) -> None:
        """Writes the addresses of all coordinators into the current context."""
        found = contexts.load(self.context_file)
        addresses = tuple(self.address(coordinator_id) for coordinator_id in self.coordinators())
        found.merge(dataclasses.replace(found.get(), coordinators=addresses)).save(self.context_file)

    def _credentials(self) -> Credentials:
        return contexts.load(self.context_file).get().credentials()

    def _token_file(self, coordinator_id: str) -> Path:
        return self.directory / f"{self.coordinator_process(coordinator_id)}.token"

    def _known_addresses(self, coordinator_id: str) -> dict[str, str]:
        """Saves and returns the coordinator's last listen addresses, or an empty dict."""
        name = self.coordinator_process(coordinator_id)
        saved = self.directory / f"{name}-addresses.json"
        listening = self.coordinator_data(coordinator_id) / "listen.json"
        if listening.exists():
            saved.write_text(listening.read_text())
        return dict(json.loads(saved.read_text())) if saved.exists() else {}

    def start_agent(self, plan: AgentPlan) -> None:
        """Starts an agent unless it is running. One without an identity is first enrolled with its own token."""
        data = self.directory / "agents" / plan.name
        token_file = data / "join.token"
        if not (data / "identity").exists() and not token_file.exists():
            data.mkdir(parents=True, mode=0o700, exist_ok=True)
            # `programs` may be those of a release without `node token`.
            arguments = ["token", "create", "--node", plan.name, "--region", plan.region, "-o", "json"]
            if plan.zone:
                arguments += ["--zone", plan.zone]
            for key, value in plan.token_labels.items():
                arguments += ["--label", f"{key}={value}"]
            _write_secret(token_file, json.loads(self.ctl(*arguments).stdout)["jwt"])
        flags = {
            "data-dir": str(data),
            "node-name": plan.name,
            "join-token-file": str(token_file),
            "runtime-names": ",".join(plan.runtimes),
            "runtime-containerd-address": self.containerd_address or "/nonexistent",
            "runtime-containerd-namespace": f"{self.tag}-{plan.name}",
            "runtime-containerd-snapshotter": self.containerd_snapshotter,
            "runtime-cgroup-prefix": f"{self.tag}-{plan.name}",
            "runtime-bridge": f"{self.tag}{plan.index}",
            "runtime-subnet": f"{self.subnet_prefix}.{plan.index}.0/24",
            # processes share the machine's ports, so each agent gets its own address for them
            "runtime-process-address": f"127.0.{self.subnet_prefix.rpartition('.')[2]}.{plan.index}",
            "metrics-listen": "127.0.0.1:0",
            **({"mesh-listen": "0.0.0.0:0"} if self._agent_hosts is None else {}),  # they share the machine's ports
            **(_LOOPBACK_STORAGE | _LOOPBACK_INGRESS if self._agent_hosts is None else {}),
            **plan.settings,
        }
        enter = [] if self._agent_hosts is None else self._agent_hosts.enter(plan.name)
        if not self.alive(f"agent-{plan.name}"):
            (data / "listen.json").unlink(missing_ok=True)
        command = [*enter, str(self.programs / "cloudless-agent"), *_flags(flags)]
        self.spawn(f"agent-{plan.name}", command, environment=_AGENT_ENVIRONMENT)

    def purge_agent(self, plan: AgentPlan) -> None:
        """Removes everything that this agent left on the machine: containers, images, network, cgroups, volumes."""
        data = self.directory / "agents" / plan.name
        enter = [] if self._agent_hosts is None else self._agent_hosts.enter(plan.name)
        flags = ["--yes", "--delete-volumes", *_flags(self.purge_flags(plan, data))]
        done = self._run([*enter, sys.executable, "-m", "cloudless.agent.purge", *flags])
        if done.returncode != 0:
            raise FailedPrecondition(f"{plan.name} was not completely removed: {done.stderr.strip()}")

    def purge_flags(self, plan: AgentPlan, data: Path) -> dict[str, str]:
        """Returns the agent's flags that locate its data directory and runtime resources."""
        return {
            "data-dir": str(data),
            "runtime-containerd-address": self.containerd_address or "/nonexistent",
            "runtime-containerd-namespace": f"{self.tag}-{plan.name}",
            "runtime-containerd-snapshotter": self.containerd_snapshotter,
            "runtime-cgroup-prefix": f"{self.tag}-{plan.name}",
            "runtime-bridge": f"{self.tag}{plan.index}",
            "runtime-subnet": f"{self.subnet_prefix}.{plan.index}.0/24",
        }

    def scrape_targets(self) -> list[dict[str, object]]:
        """Returns the metrics addresses of all started processes, in Prometheus' `file_sd_config` format."""
        members = [("coordinator", name, self.coordinator_data(name)) for name in self.coordinators()]
        agents = sorted(name.removeprefix("agent-") for name in self.started() if name.startswith("agent-"))
        members += [("agent", name, self.directory / "agents" / name) for name in agents]
        return [
            {
                "targets": [json.loads((data / "listen.json").read_text())["metrics"]],
                "labels": {"component": component, "instance": name},
            }
            for component, name, data in members
            if (data / "listen.json").exists()
        ]

    def ctl(self, *arguments: str, check: bool = True, stdin: str | None = None) -> subprocess.CompletedProcess[str]:
        """Runs cloudlessctl. Raises FailedPrecondition with its error output if it fails and `check` is set."""
        environment = {**os.environ, "CLOUDLESS_CONFIG": str(self.context_file), "NO_COLOR": "1", "COLUMNS": "200"}
        environment |= self.discovery
        done = self._run([str(self.programs / "cloudlessctl"), *arguments], stdin, env=environment)
        if check and done.returncode != 0:
            command = " ".join(arguments[:3])
            raise FailedPrecondition(f"cloudlessctl {command} ended with {done.returncode}: {done.stderr.strip()}")
        return done

    def get(self, *arguments: str) -> list[dict[str, Any]]:
        """Returns the items of `cloudlessctl get ... -o json`."""
        return list(json.loads(self.ctl("get", *arguments, "-o", "json").stdout)["items"])

    def wait_for(
        self,
        condition: Callable[[], Any],
        *,
        what: str,
        timeout_s: float = TIMEOUT_S,
        process: str = "",
        poll_s: float | None = None,
        retry: tuple[type[Exception], ...] = (),
    ) -> Any:
        """Polls `condition` and returns its first truthy result, ignoring exceptions in `retry`. Raises
        DeadlineExceeded, or FailedPrecondition with the end of the log as soon as `process` exits. Polling backs off
        unless `poll_s` is given: give it when the wait is measured."""

        def check_running() -> None:
            """Raises an error with the end of its log if the child process has exited."""
            child = self._children.get(process)
            if child is not None and child.poll() is not None:
                tail = self.log_file(process).read_text(errors="replace").strip().splitlines()[-5:]
                raise FailedPrecondition(f"{process} ended with {child.returncode}: " + "\n".join(tail))

        return poll(
            condition,
            bool,
            what=what,
            timeout_s=timeout_s,
            poll_s=poll_s or None,
            retry=retry,
            failure=DeadlineExceeded,
            check=check_running,
        )

    def ready_nodes(self) -> list[str]:
        """Returns the ids of the Ready nodes, or an empty list if the query fails."""
        try:
            return [n["node"]["id"] for n in self.get("nodes") if n["node"].get("state") == "Ready"]
        except CloudlessError:
            return []


def _write_secret(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    with os.fdopen(descriptor, "w") as out:
        out.write(text)


def _flags(values: dict[str, str]) -> list[str]:
    return [f"--{name}={value}" for name, value in values.items()]
