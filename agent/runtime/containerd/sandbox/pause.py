"""Runs process 1 of a replica with `shareProcessNamespace`, as the pause container of a Kubernetes Pod does.

A PID namespace ends with its first process, so a mount cannot keep it. The container has no labels, and is therefore in
no listing. It is removed with its sandbox.
"""

from dataclasses import replace
from pathlib import Path
from typing import Final

from cloudless.agent.runtime.containerd import labels
from cloudless.agent.runtime.containerd.api import process_pb2
from cloudless.agent.runtime.containerd.oci import init, spec
from cloudless.agent.runtime.containerd.oci.users import User
from cloudless.agent.runtime.containerd.tasks import RUNTIME, Plan, Tasks
from cloudless.agent.runtime_api import Sandbox
from cloudless.core.spec import Capabilities, Container, SecurityContext, WorkloadSpec
from cloudless.errors import FailedPrecondition

NAME: Final = "PAUSE"  # no container's name has capitals
_USER: Final = User(65535, 65535)  # that of Kubernetes


async def ensure(tasks: Tasks, sandbox: Sandbox, host: spec.Host, *, network: Path | None, log: Path) -> Path:
    """Starts the pause container unless it runs, and returns its PID namespace. Requires the replica's lock. Raises
    FailedPrecondition."""
    container_id = labels.container_id(sandbox.replica_id, NAME)
    task = await tasks.process(container_id)
    if task is not None and task.status == process_pb2.RUNNING:
        return Path(f"/proc/{task.pid}/ns/pid")
    if not host.pause_program:
        raise FailedPrecondition(init.NO_PAUSE, reason="FeatureMissing")
    await tasks.remove(container_id)
    # The other containers can see this process, so it is confined like them, and has no privileges or files.
    context = SecurityContext(read_only_root_filesystem=True, capabilities=Capabilities(drop=("ALL",)))
    document = spec.build(
        replace(sandbox, spec=WorkloadSpec()),
        Container(NAME, command=("-P",), init=True, security_context=context),
        image_config={},
        user=_USER,
        container_id=container_id,
        host=replace(host, init_program=host.pause_program),
        provided=spec.SandboxResources(network_namespace=network, hostname=NAME),
    )
    document["process"]["args"] = [init.PATH_IN_CONTAINER, "-P"]
    document["process"]["oomScoreAdj"] = min(0, document["process"]["oomScoreAdj"])  # its end kills all containers
    plan = Plan(container_id, {}, image="", chain_id="", spec=document, log=log, runtime=RUNTIME, binary="", attempt=0)
    return Path(f"/proc/{await tasks.start(plan)}/ns/pid")


async def remove(tasks: Tasks, replica_id: str) -> None:
    """Removes the replica's pause container. Idempotent."""
    await tasks.remove(labels.container_id(replica_id, NAME))
