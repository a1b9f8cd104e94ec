"""Puts the outputs of large fan-outs, which are in a run's history, back into the input of a task."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, TypeAlias

import msgspec

from cloudless.errors import InvalidArgument
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.values import json_values, large

_LISTS_MAX: Final = 1000  # each costs a pass over the history
_DEPTH_MAX: Final = 32

# The index and the detail of each `step.succeeded` record of the items that a reference names, oldest first.
ItemRecords: TypeAlias = Callable[[large.Reference], Iterable[tuple[int, str]]]


class _Detail(msgspec.Struct):
    output: msgspec.Raw = msgspec.Raw(b"null")


def expanded(text: str, run_uid: str, records: ItemRecords) -> str:
    """Replaces the references to this run's large fan-outs by their outputs. Those to the bucket stay, for the node.
    Raises InvalidArgument (InputTooLarge)."""
    lists, size_bytes = 0, len(text)

    def read(reference: large.Reference, depth: int) -> str:
        """Returns the JSON text of a reference to this run's fan-out outputs, expanded recursively."""
        nonlocal lists, size_bytes
        if reference.url or reference.run != run_uid:
            return reference.text()
        lists += 1
        if lists > _LISTS_MAX or depth > _DEPTH_MAX or reference.items > limits.ITEMS_MAX:
            raise too_large()
        outputs = {}
        for index, detail in records(reference):
            output = bytes(msgspec.json.decode(detail or "{}", type=_Detail).output)
            outputs[index] = output.decode()
            if (size_bytes := size_bytes + len(output)) > limits.LARGE_BYTES_MAX:
                raise too_large()
        if reference.index is None:
            found = f"[{','.join(outputs.get(index, json_values.NULL) for index in range(reference.items))}]"
        else:
            found = outputs.get(reference.index, json_values.NULL)
        return large.replaced(found, lambda inner: read(inner, depth + 1))

    return large.replaced(text, lambda reference: read(reference, 0))


def too_large() -> InvalidArgument:
    """Returns the InputTooLarge error, for an input with too many bytes or large lists."""
    return InvalidArgument(
        f"the input has more than {limits.LARGE_BYTES_MAX // 2**20} MiB or {_LISTS_MAX} large lists; pass files",
        reason="InputTooLarge",
    )
