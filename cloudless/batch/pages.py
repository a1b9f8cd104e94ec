"""Sends the items of a batch with their files, as one run for each page of them."""

from __future__ import annotations

import contextlib
import os
import secrets
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Any, Final, NamedTuple

import msgspec

from cloudless.batch import runs
from cloudless.batch.core import batch_files, batches
from cloudless.batch.core.artifacts import Span
from cloudless.batch.files.own_files import NOTHING, Own
from cloudless.batch.files.trees import Tree, compressed
from cloudless.batch.items.inputs import Block, Input
from cloudless.batch.remote import Remote
from cloudless.batch.transfer.contents import Content, Extent
from cloudless.batch.transfer.supply import Supply
from cloudless.errors import InvalidArgument, ResourceExhausted

PACKED_BYTES_MAX: Final = 1024  # a file up to this size goes in its item's archive, and a larger one is supplied
_DETACHED_PACKED_BYTES_MAX: Final = 256 * 2**10  # each supplied file costs the coordinators a synced write
_SPAN_BYTES: Final = 145  # in a page's text, with its key and the item's size


class Planned(NamedTuple):
    """Describes an item that has to run. `key` identifies its command and its content. `given` has the digest of each
    of its own files, by their absolute paths, and `source` stands for the rest of its input."""

    key: str
    item: Input
    own: Own = NOTHING
    given: Mapping[str, str] = MappingProxyType({})
    source: str = ""
    block_digest: str = ""

    @property
    def shown(self) -> str:
        """Returns the input as the user wrote it."""
        return self.item.text.replace(batch_files.VIEW_ROOT, "/")

    @property
    def size_bytes(self) -> int:
        return self.own.tree.size_bytes() + (self.item.block.size if self.item.block else 0)

    @property
    def digests(self) -> list[str]:
        return [*self.given.values(), self.block_digest]

    def contents(self, *, above_bytes: int = PACKED_BYTES_MAX) -> dict[str | Block, Content]:
        """Returns those of its files, by their paths, and of its block that are large enough to be supplied."""
        found: dict[str | Block, Content] = {}
        for path, digest in self.given.items():
            with contextlib.suppress(FileNotFoundError):  # the archive or the node then misses it
                found[path] = Content((Extent(path, 0, os.path.getsize(path)),), digest)
        if (block := self.item.block) is not None:
            found[block] = Content(pieces_of(block), self.block_digest)
        return {key: content for key, content in found.items() if content.size > above_bytes}


def submit(remote: Remote, supply: Supply, page: Sequence[Planned], activity: Callable[[str], None]) -> runs.Page:
    """Uploads a page's files and starts its run. Items with the same files, as in a sweep, share one copy. Raises
    ResourceExhausted if the files do not fit."""
    group, packed, supplied = f"in-{secrets.token_hex(12)}", dict[Hashable, Iterator[bytes]](), dict[Any, Span]()
    for planned in page:
        contents = planned.contents(above_bytes=PACKED_BYTES_MAX if supply.on_demand else _DETACHED_PACKED_BYTES_MAX)
        supplied |= {key: supply.add(group, content) for key, content in contents.items()}
        if planned.own.tree:
            packed.setdefault(
                _identity(planned.own.tree), compressed(planned.own.tree.archive(planned.given, supplied))
            )
        if planned.item.block and planned.item.block not in supplied:
            packed[planned.item.block] = Content(pieces_of(planned.item.block), "").parts()
    told = lambda size: activity(f"sending inputs: {size / 1e6:.0f} MB")  # noqa: E731
    try:
        spans = supplied | dict(zip(packed, remote.write(f"{group}/files", packed.values(), told=told), strict=True))
        if not supply.on_demand:
            supply.store(dict.fromkeys(supplied.values()), told=told)
    except (ResourceExhausted, InvalidArgument, OSError):
        remote.delete([group])
        raise
    items = [
        batches.Item(
            planned.item.text,
            planned.item.number,
            planned.key,
            object=planned.item.stored.key if planned.item.stored else "",
            etag=planned.item.stored.version if planned.item.stored else "",
            rows=planned.item.rows,
            stdin=str(spans[planned.item.block]) if planned.item.block else "",
            tree=str(spans[_identity(planned.own.tree)]) if planned.own.tree else "",
            size=planned.size_bytes,
        )
        for planned in page
    ]
    return runs.start(remote, items, group, on_demand=supply.on_demand)


def _identity(tree: Tree) -> Hashable:
    return frozenset(tree.files.items()), frozenset(tree.stand_ins), frozenset(tree.directories), frozenset(tree.links)


def pieces_of(block: Block) -> tuple[bytes, Extent]:
    """Returns the block's header bytes and the extent of the file that holds its data."""
    return block.header, Extent(os.path.abspath(block.path), block.offset, block.size)


def page_length(planned: Iterator[Planned], *, on_demand: bool) -> int:
    """Returns how many of the planned items fit into one run."""
    text_bytes = file_bytes = count = 0
    file_bytes_max = runs.PAGE_SUPPLIED_BYTES_MAX if on_demand else runs.PAGE_FILE_BYTES_MAX
    for plan in planned:
        item, tree = plan.item, plan.own.tree
        text_bytes += len(msgspec.json.encode((item.text, item.rows))) * (2 if item.stored else 1) + 45
        text_bytes += len(msgspec.json.encode({"e": item.stored.version})) if item.stored else 0
        text_bytes += sum(_SPAN_BYTES for span in (tree, item.block) if span)
        file_bytes += plan.size_bytes
        is_full = text_bytes > runs.PAGE_TEXT_BYTES_MAX or file_bytes > file_bytes_max
        if count and (is_full or count >= runs.PAGE_ITEMS_MAX):
            break
        count += 1
    return count
