"""Builds the image of DAG files on a node, with the builder and the script of an app's build job."""

import os
import tarfile
from pathlib import Path, PurePosixPath
from typing import Final

from cloudless.core.rules.security import USER_NAMESPACES_FEATURE
from cloudless.ctl.app import App
from cloudless.ctl.commands.image import source, transfer
from cloudless.ctl.resources.dags import jobs
from cloudless.ctl.resources.node.resource import exact_node
from cloudless.errors import InvalidArgument
from cloudless.git_follower import build_script
from cloudless.manifest.local_work import ImageBuild
from cloudless.resources.app.git import BUILDER_IMAGE

BUILDER_VARIABLE: Final = "CLOUDLESS_AIRFLOW_BUILDER_IMAGE"
_CONTAINER: Final = {
    "name": "build",
    "resources": {"requests": {"cpu": "100m", "memory": "256Mi"}, "limits": {"cpu": "4", "memory": "4Gi"}},
    # buildah mounts in a user namespace of its own, which both default profiles forbid.
    "securityContext": {
        "runAsUser": 0,
        "capabilities": {"add": ["SETFCAP", "SETPCAP", "SYS_CHROOT"]},
        "seccompProfile": {"type": "Unconfined"},
        "appArmorProfile": {"type": "Unconfined"},
    },
}


def build(app: App, work: Path, *, dockerfile: str, base: str, architecture: str) -> None:
    """Turns `work`/context into the archive `work`/image. Raises CloudlessError and OSError."""
    files = {name: work / "context" / name for name in ("app.tar", "requirements.txt")}
    if os.path.isfile(base):
        files["base.tar"], base = Path(base), f"{_transport(base)}:base.tar"
    text = dockerfile.format(base=base)
    wanted = ImageBuild("requirements.txt", "the DAG files", "", jobs.WORK, dockerfile_inline=text)
    devices = [exact_node(app, node).node.device for node in transfer.ready_nodes(app, architecture=architecture)]
    own_users = any(
        feature.name == USER_NAMESPACES_FEATURE and feature.available
        for device in devices
        for feature in device.features
    )
    spec = {"securityContext": {"hostUsers": False}} if own_users else {}
    container = _CONTAINER | {"image": app.environment.get(BUILDER_VARIABLE) or BUILDER_IMAGE}
    with jobs.running(app, "build the image", container, architecture, **spec) as job:
        for name, path in files.items():
            with source.opened(str(path)) as given:
                job.put(name, given.chunks())
        job.run(["sh", "-c", build_script.script({"dags": wanted}, PurePosixPath(jobs.WORK))])
        with open(work / "image", "wb") as built:
            job.run(["sh", "-c", f"cd {jobs.WORK} && test -e {build_script.DONE} && cat dags.tar"], output=built)


def _transport(archive: str) -> str:
    """Returns buildah's transport for an image archive: `oci-archive` or `docker-archive`."""
    try:
        with tarfile.open(archive) as members:
            return "oci-archive" if "index.json" in members.getnames() else "docker-archive"
    except tarfile.TarError, EOFError:
        remedy = "save it again, plain or compressed with gzip"
        raise InvalidArgument(f"{archive} is not an image archive", reason="BadArchive", remedy=remedy) from None
