"""Remembers which items of a fan-out are done, with their outputs, so that a rerun repeats only the others.

It applies to steps. A multi-instance activity of BPMN ends with its first error, and collects into a variable.
"""

from __future__ import annotations

import hashlib
import zlib
from collections.abc import Mapping
from typing import Annotated, Final

import msgspec
from msgspec.structs import replace

from cloudless.core.since import Since
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model.graph import Stored
from cloudless.workflow.engine.model.history import Type
from cloudless.workflow.engine.model.run import (
    ITEM_OUTPUT,
    ITEMS,
    KEPT_ITEMS,
    RESUMES,
    ROOT_TOKEN,
    TALLY,
    Failure,
    Role,
    Token,
)
from cloudless.workflow.engine.tokens.draft import Blocked, RunDraft
from cloudless.workflow.engine.tokens.variables import item_at
from cloudless.workflow.engine.values import json_values, large

_NAME_CHARS_MAX: Final = 100
_OUTPUT_OVERHEAD_BYTES: Final = 48  # of removing or adding one output's part, and of its key in `KeptItems`


class Tally(Stored, frozen=True):
    """Counts a fan-out's finished items. Its size hardly depends on their number, as the end of each writes it."""

    done: bytes = b""  # compressed: a bit for each item that needs no rerun
    skipped: int = 0
    output_bytes: int = 0
    large: bool = False  # the outputs are only in the history
    bucket: bool = False  # an output refers to the bucket
    earlier: tuple[int, ...] = ()  # the bodies before a rerun

    @property
    def bits(self) -> int:
        return int.from_bytes(zlib.decompress(self.done), "little") if self.done else 0


class KeptItems(Stored, frozen=True):
    digest: Annotated[str, Since(17)]  # of the list of items
    tally: Annotated[Tally, Since(17)]
    outputs: Annotated[Mapping[str, msgspec.Raw], Since(17)]


def are_independent(draft: RunDraft, body: Token) -> bool:
    """Returns whether the body is a fan-out whose items are tracked singly, so that a rerun can keep finished ones."""
    node = draft.node(body)
    if body.role is not Role.BODY or node.each is None or node.each.into or node.each.collect or node.merge:
        return False
    return draft.graph.nodes[node.scope].keeps_steps


def tally_of(draft: RunDraft, body: Token) -> Tally:
    """Returns the fan-out's stored tally, or an empty one if there is none."""
    return msgspec.json.decode(draft.values(body.id).get(TALLY, "{}"), type=Tally)


def _text(value: Stored) -> str:
    return msgspec.json.encode(value, order="deterministic").decode()


def _outputs(draft: RunDraft, body: Token) -> dict[str, str]:
    return {name: text for name, text in draft.values(body.id).items() if name.startswith(ITEM_OUTPUT)}


def drop_outputs(draft: RunDraft, body: Token) -> None:
    """Deletes the remembered outputs of the fan-out's items."""
    for name in _outputs(draft, body):
        draft.put(body.id, name, None)


def note_done(draft: RunDraft, body: Token, item: Token, output: str, *, skipped: bool) -> None:
    """Records a finished item and its output in the body's tally. Drops the stored outputs once they are too large."""
    tally, name = tally_of(draft, body), f"{ITEM_OUTPUT}{item.index}"
    bits, output_bytes = tally.bits | 1 << item.index, tally.output_bytes + json_values.size(output) + 1
    is_large = tally.large or output_bytes >= limits.VALUE_BYTES_MAX
    if not is_large and output != json_values.NULL:
        try:
            draft.require_room([(body.id, name, output)])
            draft.put(body.id, name, output)
        except Blocked as cause:
            if cause.failure.code != "VariablesTooLarge":
                raise
            is_large = True
    if is_large:
        drop_outputs(draft, body)
    done = zlib.compress(bits.to_bytes(bits.bit_length() // 8 + 1, "little"))
    bucket = tally.bucket or any(reference.bucket for reference in large.references(output))
    draft.put(
        body.id, TALLY, _text(Tally(done, tally.skipped + skipped, output_bytes, is_large, bucket, tally.earlier))
    )


def named_in(draft: RunDraft, token: Token, failure: Failure) -> Failure:
    """Returns an item's failure as its step's, naming the item by index, and by value unless the workflow masks data. A
    mask could not find the value in it once the list is gone."""
    if token.role is not Role.ITEM:
        return failure
    value, definition = item_at(draft.values(token.parent)[ITEMS], token.index), draft.graph.definition
    is_name = isinstance(value, str | int) and value != token.index and len(str(value)) <= _NAME_CHARS_MAX
    name = f" ({json_values.encode(value)})" if is_name and not (definition.mask or definition.redact) else ""
    return replace(failure, message=": ".join(filter(None, (f"item {token.index}{name}", failure.message))))


def reference(draft: RunDraft, body: Token) -> str:
    """Returns the reference that stands in for the body's list of outputs."""
    tally = tally_of(draft, body)
    return large.Reference(draft.origin.uid, body.total, (*tally.earlier, body.id), bucket=tally.bucket).text()


def _digest(draft: RunDraft, body: Token) -> str:
    """Returns the SHA-256 digest of a fan-out's list of items."""
    return hashlib.sha256(draft.values(body.id)[ITEMS].encode()).hexdigest()


def _fits(draft: RunDraft, tally: Tally, outputs: int) -> bool:
    """Returns whether the outputs still fit into this log entry, in which a cancellation ends all fan-outs at once."""
    return draft.written_bytes + tally.output_bytes + _OUTPUT_OVERHEAD_BYTES * outputs < limits.CHANGE_BYTES_MAX


def keep(draft: RunDraft, body: Token) -> None:
    """Saves the finished items of a top-level fan-out for a rerun. Call it when the step fails or is cancelled."""
    if body.parent != ROOT_TOKEN or TALLY not in draft.values(body.id):
        return
    tally, outputs = tally_of(draft, body), _outputs(draft, body)
    tally = replace(
        tally, earlier=(*tally.earlier, body.id), large=tally.large or not _fits(draft, tally, len(outputs))
    )
    raw = {} if tally.large else {name: msgspec.Raw(text) for name, text in outputs.items()}
    draft.put(ROOT_TOKEN, KEPT_ITEMS + body.node, _text(KeptItems(_digest(draft, body), tally, raw)))


def plan_rerun(draft: RunDraft, node: str, *, resumes: bool) -> None:
    """Makes the node's next visit leave out the finished items if it `resumes`, and otherwise forgets them."""
    if resumes and KEPT_ITEMS + node in draft.values(ROOT_TOKEN):
        draft.put(ROOT_TOKEN, RESUMES + node, "true")
    else:
        draft.put(ROOT_TOKEN, KEPT_ITEMS + node, None)
        draft.put(ROOT_TOKEN, RESUMES + node, None)


def resume(draft: RunDraft, body: Token) -> None:
    """Restores the kept items into a body that has just got its list, unless they are of another list."""
    values = draft.values(ROOT_TOKEN)
    kept = (
        msgspec.json.decode(values[KEPT_ITEMS + body.node], type=KeptItems) if RESUMES + body.node in values else None
    )
    plan_rerun(draft, body.node, resumes=False)
    if kept is None or kept.digest != _digest(draft, body):
        return
    for name, raw in kept.outputs.items():
        draft.put(body.id, name, bytes(raw).decode())
    draft.put(body.id, TALLY, _text(kept.tally))
    count, tokens = kept.tally.bits.bit_count(), json_values.encode(list(kept.tally.earlier))
    draft.record(Type.ITEMS_KEPT, body, count=str(count), tokens=tokens)
