"""The port that an image declares with EXPOSE. Only the node that pulls the image knows it, and reports it."""

from __future__ import annotations

import re
from typing import Final

from cloudless.core.model import ReplicaStatus
from cloudless.core.spec import WorkloadSpec

IMAGE_PORT: Final = "image-port"  # its name in services and network policies
IMAGE_PORT_NUMBER: Final = 65535  # of a Compose service, on the virtual IP, where it hides that port of the replicas
_TCP: Final = re.compile(r"([0-9]{1,5})(/tcp)?")


def choose_port(exposed: object) -> int:
    """Of an image's `ExposedPorts`: 80 if it is there, otherwise the lowest TCP port; 0 if there is none."""
    found = map(_TCP.fullmatch, exposed) if isinstance(exposed, dict) else ()
    ports = {int(each[1]) for each in found if each and 0 < int(each[1]) < 2**16}
    return 80 if 80 in ports else min(ports, default=0)


def image_port(spec: WorkloadSpec | None, status: ReplicaStatus) -> int:
    """That of a replica's first container; 0 if it is not known. A node may report any number."""
    first = spec.containers[0].name if spec is not None and spec.containers else None
    return next(
        (each.image_port for each in status.containers if each.name == first and 0 < each.image_port < 2**16), 0
    )
