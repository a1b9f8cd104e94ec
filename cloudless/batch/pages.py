"""Sends the items of a batch with their files, as one run for each page of them."""

from __future__ import annotations

import os
import secrets
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Any, Final, NamedTuple

import msgspec

from cloudless.batch import runs
from cloudless.batch.core import batches
from cloudless.batch.core.artifacts import Span
from cloudless.batch.core.facts import Facts
from cloudless.batch.files import paths
from cloudless.batch.files.contents import Content, Extent
from cloudless.batch.files.named import NOTHING, Named
from cloudless.batch.items.inputs import Block, Input
from cloudless.batch.remote import Remote
from cloudless.batch.transfer.supply import Supply
from cloudless.errors import InvalidArgument, ResourceExhausted

PACKED_BYTES_MAX: Final = 1024  # a file up to this size goes with its item's facts, and a larger one is supplied
_DETACHED_PACKED_BYTES_MAX: Final = 256 * 2**10  # each supplied file costs the coordinators a synced write
_SPAN_BYTES: Final = 145  # in a page's text, with its key and the item's size


class Planned(NamedTuple):
    """Describes an item that has to run. `key` identifies its command and its content. `given` has the digest of each
    of its own files, by their absolute paths, and `source` stands for the rest of its input."""

    key: str
    item: Input
    own: Named = NOTHING
    given: Mapping[str, str] = MappingProxyType({})
    source: str = ""
    block_digest: str = ""
    size_bytes: int = 0

    @property
    def shown(self) -> str:
        return self.item.text

    @property
    def has_facts(self) -> bool:
        return self.own is not NOTHING or self.item.stored is not None

    @property
    def digests(self) -> list[str]:
        return [*self.given.values(), self.block_digest]

    def facts(self, supply: Supply, group: str, *, packed_bytes_max: int = PACKED_BYTES_MAX) -> Facts:
        """Returns what a node needs to know for the item, and offers its larger files."""
        answers, at = supply.answers, paths.in_view(self.item.text)
        files = [at] if at in answers.project.added else map(paths.in_view, self.given)
        places = [at] if self.item.stored or at in answers.project.added else map(paths.in_view, self.own.places)
        return answers.for_item(files, places, group, packed_bytes_max=packed_bytes_max)

    def stdin(self, supply: Supply, group: str, *, packed_bytes_max: int = PACKED_BYTES_MAX) -> Span | None:
        """Offers the item's block, unless it has none or a small one."""
        content = self.item.block and Content(pieces_of(self.item.block), self.block_digest)
        return supply.add(group, content) if content and content.size > packed_bytes_max else None

    def supplied(self, supply: Supply, group: str) -> list[Span]:
        spans = self.facts(supply, group).spans.values() if self.has_facts else ()
        return [*map(Span.parse, spans), *filter(None, [self.stdin(supply, group)])]


def submit(remote: Remote, supply: Supply, page: Sequence[Planned], activity: Callable[[str], None]) -> runs.Page:
    """Uploads a page's files and starts its run. Items with the same files, as in a sweep, share one copy. Raises
    ResourceExhausted if the files do not fit."""
    group, packed, supplied = f"in-{secrets.token_hex(12)}", dict[Hashable, Iterable[bytes]](), dict[Any, Span]()
    bytes_max, trees = PACKED_BYTES_MAX if supply.on_demand else _DETACHED_PACKED_BYTES_MAX, {}
    for planned in page:
        if planned.has_facts:
            known = planned.facts(supply, group, packed_bytes_max=bytes_max)
            supplied |= {text: Span.parse(text) for text in known.spans.values()}
            trees[planned.key] = data = known.encode()
            packed[data] = [data]
        if span := planned.stdin(supply, group, packed_bytes_max=bytes_max):
            supplied[planned.item.block] = span
        elif planned.item.block:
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
            tree=str(spans[trees[planned.key]]) if planned.has_facts else "",
            size=planned.size_bytes,
        )
        for planned in page
    ]
    return runs.start(remote, items, group, on_demand=supply.on_demand)


def pieces_of(block: Block) -> tuple[bytes, Extent]:
    """Returns the block's header bytes and the extent of the file that holds its data."""
    return block.header, Extent(os.path.abspath(block.path), block.offset, block.size)


def page_length(planned: Iterator[Planned], *, on_demand: bool) -> int:
    """Returns how many of the planned items fit into one run."""
    text_bytes = file_bytes = count = 0
    file_bytes_max = runs.PAGE_SUPPLIED_BYTES_MAX if on_demand else runs.PAGE_FILE_BYTES_MAX
    for plan in planned:
        item = plan.item
        text_bytes += len(msgspec.json.encode((item.text, item.rows))) * (2 if item.stored else 1) + 45
        text_bytes += len(msgspec.json.encode({"e": item.stored.version})) if item.stored else 0
        text_bytes += sum(_SPAN_BYTES for span in (plan.has_facts, item.block) if span)
        file_bytes += plan.size_bytes
        is_full = text_bytes > runs.PAGE_TEXT_BYTES_MAX or file_bytes > file_bytes_max
        if count and (is_full or count >= runs.PAGE_ITEMS_MAX):
            break
        count += 1
    return count
