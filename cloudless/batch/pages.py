"""Sends the items of a batch with their files, as one run for each page of them."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Final, NamedTuple

import msgspec

from cloudless.batch import runs
from cloudless.batch.inputs import Block, Input
from cloudless.batch.own_files import NOTHING, Own
from cloudless.batch.remote import Remote
from cloudless.batch.trees import Tree
from cloudless.errors import InvalidArgument, ResourceExhausted
from cloudless.workflow import artifacts, batch_files, batches

_SPAN_BYTES: Final = 110  # in a page's text, with its key


class Planned(NamedTuple):
    """An item that has to run. `key` identifies its command and its content. `given` has the digest of each of its own
    files, by their absolute paths, and `source` stands for the rest of its input."""

    key: str
    item: Input
    own: Own = NOTHING
    given: Mapping[str, str] = MappingProxyType({})
    source: str = ""

    @property
    def shown(self) -> str:
        """The input as the user wrote it."""
        return self.item.text.replace(batch_files.VIEW_ROOT, "/")


def submit(remote: Remote, page: Sequence[Planned], activity: Callable[[str], None]) -> runs.Page:
    """Items with the same files, as in a sweep, share one copy. Raises ResourceExhausted if the files do not fit."""
    group, contents = f"in-{secrets.token_hex(12)}", dict[Hashable, Iterator[bytes]]()
    for each in page:
        if each.own.tree:
            contents.setdefault(_identity(each.own.tree), each.own.tree.archive(each.given))
        if each.item.block:
            contents[each.item.block] = content_of(each.item.block)
    told = lambda size: activity(f"sending inputs: {size / 1e6:.0f} MB")  # noqa: E731
    try:
        spans = dict(zip(contents, map(str, remote.write(f"{group}/files", contents.values(), told=told)), strict=True))
    except (ResourceExhausted, InvalidArgument, OSError):
        remote.delete([group])
        raise
    items = [
        batches.Item(
            each.item.text,
            each.item.number,
            each.key,
            object=each.item.stored.key if each.item.stored else "",
            rows=each.item.rows,
            stdin=spans[each.item.block] if each.item.block else "",
            tree=spans[_identity(each.own.tree)] if each.own.tree else "",
        )
        for each in page
    ]
    return runs.start(remote, items, group)


def _identity(tree: Tree) -> Hashable:
    return frozenset(tree.files.items()), frozenset(tree.stand_ins), frozenset(tree.directories), frozenset(tree.links)


def content_of(block: Block) -> Iterator[bytes]:
    yield block.header
    with block.path.open("rb") as file:
        file.seek(block.offset)
        for done in range(0, block.size, artifacts.PART_BYTES):
            yield file.read(min(artifacts.PART_BYTES, block.size - done))


def page_length(planned: Iterator[Planned]) -> int:
    """How many of them make one run."""
    text_bytes = file_bytes = count = 0
    for each in planned:
        item, tree = each.item, each.own.tree
        text_bytes += len(msgspec.json.encode((item.text, item.rows))) * (2 if item.stored else 1) + 45
        text_bytes += _SPAN_BYTES * (bool(tree) + bool(item.block))
        file_bytes += tree.size_bytes() + (item.block.size if item.block else 0)
        is_full = text_bytes > runs.PAGE_TEXT_BYTES_MAX or file_bytes > runs.PAGE_FILE_BYTES_MAX
        if count and (is_full or count >= runs.PAGE_ITEMS_MAX):
            break
        count += 1
    return count
