"""A test fixture that starts a local fabric and always removes it afterwards."""

from __future__ import annotations

import io
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any
from unittest import mock

from cloudless.dev import containerd
from cloudless.dev.fabric import AgentPlan, Hosts, LocalFabric
from cloudless.dev.image import build_image, build_web_image
from cloudless.testing import fork_server
from cloudless.testing.addresses import fabric_prefix, free_port
from cloudless.testing.ctl import here
from cloudless.testing.missing import missing

WEB = "cloudless.local/web:demo"
BOX = "cloudless.local/box:test"
# The nodes of the fabric that several files share (`containers_fabric`).
CONTAINER_NODES = tuple(
    AgentPlan(name=f"n{i}", index=i, zone=f"z{i}", settings={"owner-share": "0.3", "runtime-log-kept-hours": "0"})
    for i in (1, 2, 3)
)


class InProcessCtlFabric(LocalFabric):
    """Runs cloudlessctl command lines in the test's process, because starting the program costs far more CPU than
    most commands do. Such a command does not see the test's environment variables, and it reaches the coordinator
    within milliseconds: a test must wait explicitly for anything asynchronous."""

    in_process = True  # False: start the program

    def popen(self, argv: Sequence[str], **options: Any) -> subprocess.Popen[Any]:
        return fork_server.popen(argv, **options)

    def spawn(self, name: str, argv: Sequence[str], *, environment: dict[str, str] | None = None) -> int:
        if name.startswith("agent-") and self._agent_hosts is None:
            # No test set up the router of this network, and each agent would start a UPnP client to ask it.
            environment = {"CLOUDLESS_MESH_OPEN_PORT": "false", **(environment or {})}
        if name.startswith("coordinator"):  # also in benchmarks, which compare with a volume that has no copies
            environment = {"CLOUDLESS_BACKUP_DEFAULT_PROTECTION": "false", **(environment or {})}
        return super().spawn(name, argv, environment=environment)

    def _new_port(self) -> int:
        return free_port()

    def ctl(self, *arguments: str, check: bool = True, stdin: str | None = None) -> subprocess.CompletedProcess[str]:
        # All threads share sys.stdout, and `exec -i` reads a file descriptor.
        if not self.in_process or threading.current_thread() is not threading.main_thread() or "-i" in arguments:
            return super().ctl(*arguments, check=check, stdin=stdin)
        with mock.patch.object(sys, "stdin", io.TextIOWrapper(io.BytesIO((stdin or "").encode()))):
            return here(self, *arguments, check=check)


def require_containerd() -> None:
    """Skips the test if containers cannot run here, or fails it if they are required (CI)."""
    if reason := containerd.missing():
        missing(f"a real containerd: {reason}", of_containerd=True)


@contextmanager
def running_fabric(
    directory: Path,
    *,
    tag: str,
    agents: Sequence[AgentPlan],
    subnet_prefix: str = "",
    with_containerd: bool = True,
    coordinator_settings: dict[str, str] | None = None,
    coordinators: int = 1,
    hosts: Hosts | None = None,
    agent_hosts: Hosts | None = None,
    isolated: bool = False,
    in_process_ctl: bool = False,
    programs: Path | None = None,
    before_agents: Callable[[LocalFabric], None] = lambda _: None,
) -> Iterator[LocalFabric]:
    """Coordinators and agents as real processes, ready; everything is removed at the end. `isolated`: no agent finds
    another's images in containerd. `in_process_ctl`: see `InProcessCtlFabric`; the set-up always runs that way.
    `programs`: the directory of another version's programs. A second fabric of the same process needs its own
    `subnet_prefix`."""
    if agent_hosts is None:  # no link can fail, so a silent agent is one that a busy machine has stalled
        coordinator_settings = {"session-silence-misses-min": "15", **(coordinator_settings or {})}
    with ExitStack() as stack:
        address, snapshotter = "", "overlayfs"
        if with_containerd:
            daemon = containerd.PrivateContainerd(directory / "containerd", isolated=isolated)
            stack.callback(daemon.stop, remove=True)
            daemon.start()
            address = daemon.address
            snapshotter = "overlayfs" if containerd.overlay_possible(directory) else "native"
        local = InProcessCtlFabric(
            directory,
            tag=tag,
            subnet_prefix=subnet_prefix or fabric_prefix(),
            containerd_address=address,
            containerd_snapshotter=snapshotter,
            coordinator_settings=coordinator_settings,
            hosts=hosts,
            agent_hosts=agent_hosts,
        )
        local.programs = programs or local.programs
        stack.callback(lambda: local.stop_together([local.coordinator_process(each) for each in local.coordinators()]))
        local.start_coordinators(coordinators)
        before_agents(local)
        stack.callback(_purge, local, agents)
        stack.callback(local.stop_together, [f"agent-{plan.name}" for plan in agents])
        for plan in agents:
            local.start_agent(plan)
        names = {plan.name for plan in agents}
        local.wait_for(lambda: names <= set(local.ready_nodes()), what=f"{len(names)} ready nodes", timeout_s=60)
        local.in_process = in_process_ctl
        yield local


def _purge(local: LocalFabric, agents: Sequence[AgentPlan]) -> None:
    """In parallel, because it mostly waits for the kernel. A failure does not stop the others."""
    with ThreadPoolExecutor() as pool:
        purges = [pool.submit(local.purge_agent, plan) for plan in agents]
    for purge in purges:
        purge.result()


@contextmanager
def containers_fabric(directory: Path) -> Iterator[LocalFabric]:
    """A fabric of `CONTAINER_NODES` with containerd, and with the images `WEB` and `BOX` imported."""
    require_containerd()
    settings = {"network-services": "10.193.64.0/24", "metrics-listen-tls": "127.0.0.1:0"}
    with running_fabric(
        directory, tag="cltest", agents=CONTAINER_NODES, coordinator_settings=settings, in_process_ctl=True
    ) as local:
        web, box = local.directory / "web.tar", local.directory / "box.tar"
        build_web_image(web, WEB, www={"index.html": b"hello from a replica\n"})
        build_image(box, BOX, cmd=["/bin/sh"])
        local.ctl("image", "import", str(web))
        local.ctl("image", "import", str(box))
        yield local
