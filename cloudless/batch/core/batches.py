"""Defines what clients, coordinators and agents agree on about the batch steps of workflows. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

import msgspec

from cloudless.batch.core.artifacts import Span
from cloudless.batch.core.invocation import Invoker
from cloudless.core.spec import BatchCommand
from cloudless.errors import InvalidArgument

# A result is a tar archive with these entries, as far as they are not empty. FILES has those that the item wrote.
STDOUT: Final = "stdout"
STDERR: Final = "stderr"
FILES: Final = "files"

EXCHANGE_MAX: Final = 128  # results, and new items, in one exchange
SLOTS_MAX: Final = 512
HELD_MAX: Final = 2048
TEXT_BYTES_MAX: Final = 16 * 2**10  # of one input; Linux takes 128 KiB in one argument
INPUT_MISSING: Final = "InputMissing"
CLIENT_AWAY: Final = "the machine that started the batch has its files, and is away; repeat the command there"
FETCHING: Final = "it is fetching the batch's files"
COMMAND_NOT_FOUND: Final = "CommandNotFound"
PROGRAM_MISSING: Final = "ProgramMissing"  # that the user has
MODULE_MISSING: Final = "ModuleMissing"  # that the user's Python has
SYSTEM_MISSING: Final = "SystemFileMissing"  # that the user has in /usr or /etc
_VARIABLE: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")


class Item(msgspec.Struct, frozen=True, omit_defaults=True):
    """Describes one input. Runs store it, and a thousand must fit into one value, so the keys are short."""

    text: str = msgspec.field(name="v")  # what {} stands for
    number: int = msgspec.field(name="n", default=0)
    key: str = msgspec.field(name="k", default="")  # by which a client knows it again
    file: str = msgspec.field(name="f", default="")  # in runs of release 0.3: the span with the file at the path `text`
    object: str = msgspec.field(name="o", default="")  # the key in the job's bucket of the file at the path `text`
    rows: tuple[tuple[str, ...], ...] = msgspec.field(name="r", default=())  # its values, if the command has a `form`
    stdin: str = msgspec.field(name="i", default="")  # the span with its standard input
    tree: str = msgspec.field(name="t", default="")  # the span with the `Facts` of its own files
    size: int = msgspec.field(name="s", default=0)  # of its files and its standard input, in bytes
    etag: str = msgspec.field(name="e", default="")  # that `object` had when it was listed

    @property
    def has_files(self) -> bool:
        """Returns whether a node has to download anything for the item."""
        return bool(self.file or self.object or self.stdin or self.tree)


class Output(msgspec.Struct, frozen=True, omit_defaults=True):
    """Holds the output of an item that succeeded, or the `info` of a failed attempt. `artifact` is a span, or empty."""

    node: str = ""
    ms: int = 0
    artifact: str = ""


def item_of(text: str) -> Item:
    """Parses an item from JSON. Any other value than an `Item` becomes an item's text."""
    try:
        return msgspec.json.decode(text, type=Item)
    except msgspec.ValidationError:
        value = msgspec.json.decode(text)
        return Item(value if isinstance(value, str) else text)


def violations(each: BatchCommand) -> Iterator[tuple[str, str, str]]:
    """Yields the field, the message and the remedy of each problem in a batch command."""
    try:
        Invoker(each)
    except InvalidArgument as error:
        yield "command", error.message, error.remedy
    if any("\0" in text for text in (*each.command, *each.env.values())):
        yield "command", "the command or a variable contains a NUL character", "remove it"
    for name in (name for name in each.env if not _VARIABLE.fullmatch(name)):
        yield "env", f"{name[:70]!r} is not the name of a variable", "use letters, digits and _"
    if not 0 <= each.slots <= SLOTS_MAX:
        yield "slots", f"must be from 1 to {SLOTS_MAX}", ""
    amounts = {"cpu": each.cpu_millis, "memory": each.memory_bytes, "timeout": each.timeout_ms}
    for key, value in (amounts | {"scratch": each.scratch_bytes}).items():
        if value < 0:
            yield key, "must not be negative", ""
    spans = [("files", each.files), *(("packages", span) for span in each.packages.values())]
    for key, text in (*spans, *(("programs", span) for span in each.programs.values())):
        try:
            if text:
                Span.parse(text)
        except InvalidArgument as error:
            yield key, error.message, ""


def image_platform(platform: str) -> str:
    """Returns the key of the packages for a user's image, on a node whose own Python has this platform."""
    return f"image-{platform.split('-')[1]}"


def slots_of(each: BatchCommand, *, cpu_millis: int, memory_bytes: int) -> int:
    """Returns how many items run at a time on a node that lends this much."""
    by_cpu = round(cpu_millis / (each.cpu_millis or 1000))
    by_memory = memory_bytes // each.memory_bytes if each.memory_bytes else by_cpu
    return each.slots or max(1, min(by_cpu, by_memory, SLOTS_MAX))
