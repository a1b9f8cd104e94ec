"""Sends the items of a batch with their files, as one run for each page of them."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from cloudless.batch import runs
from cloudless.batch.inputs import Input
from cloudless.batch.remote import Remote
from cloudless.errors import InvalidArgument, ResourceExhausted
from cloudless.workflow import artifacts, batches

_SPAN_BYTES: Final = 110  # in a page's text, with its key


class Planned(NamedTuple):
    """An item that has to run. `key` identifies its command and its content."""

    key: str
    item: Input
    digest: str


def submit(remote: Remote, page: Sequence[Planned], activity: Callable[[str], None]) -> runs.Page:
    """Raises ResourceExhausted if the files do not fit."""
    group, files = f"in-{secrets.token_hex(12)}", [(item.path, digest) for _, item, digest in page if item.path]
    told = lambda size: activity(f"sending inputs: {size / 1e6:.0f} MB")  # noqa: E731
    try:
        spans = remote.write(f"{group}/files", (_content(path) for path, _ in files), told=told)
        for (path, digest), span in zip(files, spans, strict=True):
            if span.digest != digest:
                raise InvalidArgument(f"{path} changed during the batch", reason="BadInput", remedy="try again")
    except (ResourceExhausted, InvalidArgument, OSError):
        remote.delete([group])
        raise
    rest = iter(spans)
    items = [
        batches.Item(
            item.text,
            item.number,
            key,
            str(next(rest)) if item.path else "",
            item.stored.key if item.stored else "",
            item.rows,
        )
        for key, item, _ in page
    ]
    return runs.start(remote, items, group)


def _content(path: Path) -> Iterator[bytes]:
    with path.open("rb") as file:
        while data := file.read(artifacts.PART_BYTES):
            yield data


def page_length(planned: Iterator[Planned]) -> int:
    """How many of them make one run."""
    text_bytes = file_bytes = count = 0
    for item in (each.item for each in planned):
        text_bytes += len(msgspec.json.encode((item.text, item.rows))) * (2 if item.stored else 1) + 45
        text_bytes += _SPAN_BYTES * bool(item.path)
        file_bytes += item.path.stat().st_size if item.path else 0
        is_full = text_bytes > runs.PAGE_TEXT_BYTES_MAX or file_bytes > runs.PAGE_FILE_BYTES_MAX
        if count and (is_full or count >= runs.PAGE_ITEMS_MAX):
            break
        count += 1
    return count
