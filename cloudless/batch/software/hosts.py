"""Finds the nodes that can run the user's own programs: this computer, and own machines of its kind with containers."""

from __future__ import annotations

import platform
import sys
from collections.abc import Sequence
from typing import NamedTuple

from cloudless.api.v1 import types_pb2
from cloudless.batch import own_nodes
from cloudless.batch.core import batch_names
from cloudless.batch.model import MapOptions
from cloudless.batch.software import targets
from cloudless.core.nodes import own_machines
from cloudless.host.python_packages.interpreter import Interpreter


class Hosts(NamedTuple):
    """Holds the platforms of those nodes. `are_all`: the batch has no other node. `have_containers`: each of them,
    so the user's Python runs there too."""

    platforms: Sequence[targets.Target] = ()
    are_all: bool = False
    have_containers: bool = False


def features_of(node: types_pb2.Node) -> dict[str, str]:
    return {feature.name: feature.detail for feature in node.device.features if feature.available}


def among(nodes: Sequence[types_pb2.Node], options: MapOptions) -> Hosts:
    if sys.platform != "linux" or options.image or options.gpus:
        return Hosts()
    hosts = [
        node
        for node in nodes
        if own_machines.is_own(node) and (_can_mount_system(node) or own_nodes.is_this_computer(node))
    ]
    platforms = [
        target._replace(python=_with_own_glibc(target.python))
        for target in targets.targets_of(map(features_of, hosts), options)
    ]
    return Hosts(
        platforms,
        are_all=bool(platforms) and len(hosts) == len(nodes),
        have_containers=all(map(_can_mount_system, hosts)),
    )


def _can_mount_system(node: types_pb2.Node) -> bool:
    features = features_of(node)
    is_alike = features.get(batch_names.PLATFORM_FEATURE, "").endswith(f"-{platform.machine()}-gnu")
    has_glibc = platform.libc_ver()[0] == "glibc"
    has_containers = any(runtime.name == "containerd" and runtime.available for runtime in node.device.runtimes)
    return is_alike and has_glibc and has_containers and batch_names.IMAGE_FEATURE in features


def _with_own_glibc(python: Interpreter) -> Interpreter:
    """Packages must also load with the user's C library, which replaces the node's."""
    library, version = platform.libc_ver()
    own_minor = int(version.split(".")[1]) if library == "glibc" else python.glibc_minor
    return python._replace(glibc_minor=min(python.glibc_minor, own_minor))
