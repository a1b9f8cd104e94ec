"""Operations whose effects last for the rest of a sequence: a finished service, and a target that does not answer."""

from __future__ import annotations

import json
from dataclasses import replace

from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volume.policy import SnapshotDestination, SnapshotPolicy
from cloudless.testing.addresses import free_port
from cloudless.testing.changes.operations.registry import has_volumes, is_simulated, operation
from cloudless.testing.changes.project import Project


@operation(is_simulated, lambda project: not project.seed_runs)
def run_finishing_service(project: Project) -> None:
    """It loads initial data once. Whatever happens to its node, it must not run again."""
    file = project.directory / "seed/compose.yaml"
    file.parent.mkdir(exist_ok=True)
    file.write_text(json.dumps({"services": {"load": {"image": project.stage.publish_one_shot()}}}))
    project.ctl("compose", "-f", str(file), "up", "-d")
    if not project.asked.disturbed:
        project.stage.pause(10)
        project.seed_runs = project.stage.one_shot_runs()


@operation(is_simulated, has_volumes)
def add_unreachable_target(project: Project) -> None:
    """Snapshots, deployments and restores must work as without it."""
    keys = {"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret", "PASSWORD": "a-password-of-some-length"}
    file = project.directory / "offsite.env"
    file.write_text("".join(f"{key}={value}\n" for key, value in keys.items()))
    if not project.ctl("secret", "create", "generic", "offsite", f"--from-env-file={file}").ok:
        return
    destination = SnapshotDestination(f"http://127.0.0.1:{free_port()}", bucket="copies", secret="offsite")  # noqa: S106
    for volume in project.volumes().values():
        snapshots = replace(volume.spec.snapshots or SnapshotPolicy(), destination=destination)
        wanted = replace(volume, spec=replace(volume.spec, snapshots=snapshots))
        put = project.call("PutVolume", lambda: project.client.resources(PersistentVolume).put(wanted))  # noqa: B023
        project.counts["volumes with an unreachable target"] += put.ok
