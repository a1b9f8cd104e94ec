"""A Compose app with each kind of state that a restore must bring back, for tests on real fabrics."""

from __future__ import annotations

import contextlib
import json
import shutil
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from cloudless.agent.volumes.disk import filesystems
from cloudless.core.storage.bucket_access import GATEWAY_LABEL
from cloudless.dev import mounts
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.errors import CloudlessError
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.fixtures import registry as images
from cloudless.testing.missing import missing

_SERVE = b"#!/bin/sh\ntrap exit TERM\nhttpd -p 80 -h /data\nwhile :; do sleep 1000 & wait $!; done\n"


def push(registry: images.DebianRegistry, version: str) -> str:
    """Returns the image's reference, which is the same for every version."""
    layer = images.make_layer({"bin/serve": _SERVE, "version": version.encode()}, links={"bin/sync": "busybox"})
    image = images.make_image([images.shell_layer(), layer], command=["serve"], settings={"Volumes": {"/image": {}}})
    registry.push("shop", "1", image)
    return f"{registry.address}/shop:1"


def write_project(directory: Path, image: str, **more_volumes: Any) -> Path:
    """The service `db` has the volume `shop-data`, one of its image, a variable, a secret and an uploaded directory."""
    (directory / "conf").mkdir(parents=True, exist_ok=True)
    (directory / "conf/db.conf").write_text("uploaded\n")
    (directory / "token.txt").write_text("a secret token\n")
    (directory / ".env").write_text("DB_PASSWORD=a-secret-variable\n")
    service = {
        "image": image,
        "restart": "unless-stopped",
        "environment": {"DB_PASSWORD": "${DB_PASSWORD}"},
        "secrets": ["token"],
        "volumes": ["data:/data", "./conf:/etc/db:ro", *(f"{name}:/{name}" for name in more_volumes)],
    }
    project = {
        "name": "shop",
        "services": {"db": service},
        "secrets": {"token": {"file": "token.txt"}},
        "volumes": {"data": None, **more_volumes},
    }
    (directory / "compose.yaml").write_text(json.dumps(project))
    return directory


def inside(fabric: LocalFabric, script: str, *, workload: str = "shop-db", namespace: str = "default") -> str:
    """Waits until the script succeeds in the workload's replica."""

    def ran() -> list[str]:
        return [fabric.ctl("-n", namespace, "exec", f"workload/{workload}", "--", "sh", "-c", script).stdout]

    return str(fabric.wait_for(ran, what=f"`{script}` in {workload}", timeout_s=60, retry=(CloudlessError,))[0])


def facts(fabric: LocalFabric, *, namespace: str = "default") -> list[str]:
    script = "cat /data/rows /image/rows /etc/db/db.conf /run/secrets/token /version && echo && echo $DB_PASSWORD"
    return inside(fabric, script, namespace=namespace).splitlines()


def node_plans(registry: images.DebianRegistry, names: Sequence[str]) -> list[AgentPlan]:
    settings = {"owner-disk": "8Gi", "device-class": "server", "registries-insecure": registry.url}
    return [
        AgentPlan(name, index, runtimes=("containerd",), settings=settings, labels={GATEWAY_LABEL: "true"})
        for index, name in enumerate(names, 1)
    ]


@contextlib.contextmanager
def new_fabric(plans: Sequence[AgentPlan], *, tag: str, **options: Any) -> Iterator[LocalFabric]:
    """Nothing of it is left afterwards."""
    require_containerd()
    if why := filesystems.why_unavailable():
        missing(f"volumes: {why}")
    root = Path(tempfile.mkdtemp(prefix="cloudless-shop-"))
    root.chmod(0o711)
    with running_fabric(root, tag=tag, agents=plans, in_process_ctl=True, **options) as fabric:
        yield fabric
    assert mounts.mounted_below(root) == []
    shutil.rmtree(root)
