"""Defines the decisions that a field's declaration makes for each runtime."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, NamedTuple

from cloudless.core.fields import Declared


class Honoured(NamedTuple):
    """The field has its documented effect, or the scheduler avoids the nodes on which it would not."""


class Ignored(NamedTuple):
    """The field is accepted, and has no effect."""

    reason: str


class Limited(NamedTuple):
    """The runtime honours the field in part, or its answer depends on other fields or on the node.

    A rule in `cloudless.core.rules` or the runtime itself enforces the limit.
    """

    limit: str


class Refused(NamedTuple):
    """A workload that sets the field cannot use the runtime.

    For a process or a module, validation reports `message`, in which `{runtime}` and `{key}` are replaced. For proot,
    the scheduler passes over the node, and `message` completes the sentence "proot cannot provide ...".
    """

    message: str = "{runtime} does not support {key}"
    remedy: str = "leave it out, or use only an image"
    when: Callable[[Any], object] = bool  # takes the field's value
    below: str = ""  # the path of the refused part within the field, such as `.type`


Decision = Honoured | Ignored | Limited | Refused | list[Refused]


class Runtimes(NamedTuple):
    """Holds a decision for each runtime. None has a default, so a new runtime must decide on every field."""

    containerd: Decision
    proot: Decision
    process: Decision
    wasm: Decision


class RuntimeField(Declared):
    """Declares a field that runtimes read, with what each of them does with it."""

    def __init__(self, description: str, *, runtimes: Runtimes, if_empty: str = "") -> None:
        super().__init__(description, if_empty=if_empty)
        self.runtimes = runtimes


HONOURED: Final = Honoured()
ALL_RUNTIMES: Final = Runtimes(containerd=HONOURED, proot=HONOURED, process=HONOURED, wasm=HONOURED)


def needs_image(otherwise: Decision, *, proot: Decision) -> Runtimes:
    """Returns the decisions for a field that containerd honours, and that processes and modules treat alike."""
    return Runtimes(containerd=HONOURED, proot=proot, process=otherwise, wasm=otherwise)
