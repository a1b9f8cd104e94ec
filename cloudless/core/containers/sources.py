"""Defines the sources of a container's program. A container that names several runs on any node that supports one."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from cloudless.core.replacing import replace
from cloudless.core.spec import Container, WorkloadSpec, all_containers


class Source(StrEnum):
    IMAGE = "image"
    MODULE = "module"
    PROCESS = "process"


SOURCE_OF_CLASS: Final = {
    "runc": Source.IMAGE,
    "crun": Source.IMAGE,
    "gvisor": Source.IMAGE,
    "kata": Source.IMAGE,
    "firecracker": Source.IMAGE,
    "wasm": Source.MODULE,
    "process": Source.PROCESS,
}
IMAGE_RUNTIMES: Final = ("containerd", "proot")
PREFERENCE: Final = (Source.IMAGE, Source.MODULE, Source.PROCESS)  # the most isolated first


def sources_of(container: Container) -> tuple[Source, ...]:
    """Returns the sources that the container names, in order of preference."""
    return tuple(source for source in PREFERENCE if getattr(container, source))


def sources_for(spec: WorkloadSpec) -> tuple[Source, ...]:
    """Returns the sources that every container names and that the runtime classes allow, by preference: containers of
    one replica share a runtime."""
    contexts = (spec.security_context, *(container.security_context for container in all_containers(spec)))
    classes = {context.runtime_class_name for context in contexts if context is not None}
    return tuple(
        source
        for source in PREFERENCE
        if all(getattr(container, source) for container in all_containers(spec))
        and all(SOURCE_OF_CLASS.get(name, source) is source for name in classes)
    )


def narrowed(container: Container, source: Source) -> Container:
    """Returns the container with this source and no other. `process` is a whole argv; `command` applies to images, and
    `args` to images and modules."""
    if source is Source.IMAGE:
        return replace(container, module="", process=()) if container.module or container.process else container
    if source is Source.MODULE:
        return replace(container, image="", process=(), command=())
    return replace(container, image="", module="", command=(), args=()) if container.image else container
