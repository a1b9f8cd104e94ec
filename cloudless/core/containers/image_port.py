"""Finds the port that an image declares with EXPOSE. Only the node that pulls the image knows it, and reports it."""

from __future__ import annotations

import re
from typing import Final

from cloudless.core.model import ReplicaStatus
from cloudless.core.spec import WorkloadSpec

IMAGE_PORT: Final = "image-port"  # its name in services and network policies
IMAGE_PORT_NUMBER: Final = 65535  # of a Compose service, on the virtual IP, where it hides that port of the replicas
_TCP: Final = re.compile(r"([0-9]{1,5})(/tcp)?")


def choose_port(exposed: object) -> int:
    """Returns 80 if an image's `ExposedPorts` has it, otherwise their lowest TCP port; 0 if there is none."""
    found = map(_TCP.fullmatch, exposed) if isinstance(exposed, dict) else ()
    ports = {int(match[1]) for match in found if match and 0 < int(match[1]) < 2**16}
    return 80 if 80 in ports else min(ports, default=0)


def image_port(spec: WorkloadSpec | None, status: ReplicaStatus) -> int:
    """Returns the image port of a replica's first container; 0 if unknown or invalid, as a node may report any
    number."""
    first = spec.containers[0].name if spec is not None and spec.containers else None
    return next(
        (
            container.image_port
            for container in status.containers
            if container.name == first and 0 < container.image_port < 2**16
        ),
        0,
    )
