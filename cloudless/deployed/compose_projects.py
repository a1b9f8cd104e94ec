"""Keeps Compose projects apart. Two projects may each have a service `db`; a label records the owner."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from cloudless.core.labels import COMPOSE_PROJECT, COMPOSE_UNNAMED
from cloudless.deployed import Deployed
from cloudless.errors import Conflict

if TYPE_CHECKING:
    from cloudless.manifest import Manifest


def check_projects(deployed: Deployed, workloads: Sequence[Manifest], *, consequence: str) -> None:
    """Raises Conflict, which ends with the `consequence`, where one has the name of another Compose project's."""
    ours = {each.key: each for each in workloads if COMPOSE_PROJECT in each.metadata.labels}
    for there in deployed.listed("Workload", ours, COMPOSE_PROJECT):
        namespace, name = there.metadata.namespace, there.metadata.name
        mine = ours.get((namespace, name))
        theirs = there.metadata.labels[COMPOSE_PROJECT]
        if mine is None or mine.metadata.labels[COMPOSE_PROJECT] == theirs:
            continue
        project = mine.metadata.labels[COMPOSE_PROJECT]
        what = (
            f"{mine.file}:{mine.line}: workload/{name} in namespace {namespace} belongs to the Compose project "
            f"{theirs!r}, not {project!r}"
        )
        remedy = f"give each project a namespace of its own, such as -n {project}"
        if COMPOSE_UNNAMED in mine.metadata.annotations or COMPOSE_UNNAMED in there.metadata.annotations:
            remedy += f"; if it is the same project, add --project-name {theirs}"
            # A project without a name may be applied from any directory, unless that would detach its volumes.
            if not any(volume.HasField("persistent") for volume in there.spec.volumes):
                deployed.note(f"warning: {what}; it is taken to be the same project")
                continue
        raise Conflict(what + consequence, reason="OtherProject", remedy=remedy)
