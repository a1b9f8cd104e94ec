"""Locates seccomp profiles: the two built-in ones, and those in the device owner's profile directory.

A workload selects an owner's profile with `seccompProfile: {type: Localhost, path: NAME}`. NAME must be a plain file
name, so a workload cannot read outside the directory.
"""

import functools
import importlib.resources
import os
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from cloudless.agent.runtime.containerd.oci.seccomp import PROFILE_BYTES_MAX, Profile, parse
from cloudless.core.rules.security import is_profile_name
from cloudless.errors import FailedPrecondition, InvalidArgument

_SHIPPED: Final = {"RuntimeDefault": "default.json", "Strict": "strict.json"}


@functools.cache
def shipped() -> Mapping[str, Profile]:
    """Returns the built-in profiles, by their type in a manifest."""
    folder = importlib.resources.files("cloudless").joinpath("profiles/seccomp")
    return {kind: parse(folder.joinpath(name).read_bytes(), name=name) for kind, name in _SHIPPED.items()}


def local(directory: Path, name: str) -> Profile:
    """Reads one of the owner's profiles. Raises InvalidArgument for an invalid name, and
    FailedPrecondition(reason="FeatureMissing") for a missing or invalid profile, as another node may have it."""
    if not is_profile_name(name):
        raise InvalidArgument(f"{name!r:.80} is not a valid profile name", reason="UnknownProfile")
    try:
        return parse(_read(directory, name), name=name)
    except OSError as error:
        cause = f"there is no seccomp profile {name} on this node: {error.strerror}"
    except InvalidArgument as error:
        cause = error.message
    raise FailedPrecondition(cause, reason="FeatureMissing", remedy=f"put it in {directory}")


def local_names(directory: Path) -> Mapping[str, str]:
    """Returns the error of each of the owner's profiles, by name; empty if it is valid. Blocks while reading them."""
    try:
        names = sorted(name for name in os.listdir(directory) if is_profile_name(name))
    except OSError:
        return {}
    found: dict[str, str] = {}
    for name in names:
        try:
            local(directory, name)
        except FailedPrecondition as error:
            found[name] = error.message
        else:
            found[name] = ""
    return found


def _read(directory: Path, name: str) -> bytes:
    """Reads a regular file without following links. Reads one byte beyond the limit, to detect an oversized file."""
    handle = os.open(directory / name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
    with os.fdopen(handle, "rb") as file:
        if not stat.S_ISREG(os.fstat(handle).st_mode):
            raise OSError(0, "it is not a file")
        return file.read(PROFILE_BYTES_MAX + 1)
