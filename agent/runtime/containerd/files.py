"""Derives file access to a container from its record: the user that it starts as, and its capabilities."""

import json
from collections.abc import Mapping
from typing import Any, Final

from cloudless.agent.runtime.containerd.api import containers_pb2
from cloudless.agent.runtime_api import FileAccess
from cloudless.errors import FailedPrecondition

# Runtimes that run containers on the host kernel. Only there is a process's root directory the container's root.
_HERE: Final = ("io.containerd.runc.", "io.containerd.crun.")
_CAPABILITIES: Final = {
    "CAP_CHOWN": 0,
    "CAP_DAC_OVERRIDE": 1,
    "CAP_DAC_READ_SEARCH": 2,
    "CAP_FOWNER": 3,
    "CAP_FSETID": 4,
}


def is_on_host_kernel(record: containers_pb2.Container) -> bool:
    return record.runtime.name.startswith(_HERE)


def access(record: containers_pb2.Container, pid: int) -> FileAccess:
    """Returns the root and credentials for accessing a container's files. `pid` is the container's first process.
    Raises FailedPrecondition (`FeatureMissing`)."""
    if not is_on_host_kernel(record):
        raise FailedPrecondition(
            f"cannot access the files of containers that {record.runtime.name} runs",
            reason="FeatureMissing",
            remedy="copy with a program in the container: `cloudlessctl exec -i REPLICA -- tar x`",
        )
    process: Mapping[str, Any] = json.loads(record.spec.value)["process"]
    user = process.get("user", {})
    effective = process.get("capabilities", {}).get("effective", ())
    return FileAccess(
        root=f"/proc/{pid}/root",
        working_dir=process.get("cwd") or "/",
        pid=pid,
        uid=int(user.get("uid", 0)),
        gid=int(user.get("gid", 0)),
        groups=tuple(int(group) for group in user.get("additionalGids", ())),
        capabilities=tuple(sorted(_CAPABILITIES[name] for name in effective if name in _CAPABILITIES)),
    )
