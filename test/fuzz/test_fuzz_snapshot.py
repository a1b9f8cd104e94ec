"""The file list of a volume snapshot, as a hostile node might write it: it is refused, or it stays in the volume."""

from __future__ import annotations

import json
import stat
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from cloudless.agent.snapshots import notes
from cloudless.agent.snapshots.tree import without
from cloudless.backups.repository import manifest
from cloudless.errors import Corrupt

SETTINGS = settings(max_examples=500, deadline=None)
OWNED = {"u": 0, "g": 0, "t": 0, "a": 0}
CHUNK = [0, 10, "0" * 64, f"{1:019}-{'0' * 16}", 0, 60]
VALID: list[dict[str, Any]] = [
    {"d": 0, "n": "data", "m": stat.S_IFDIR, **OWNED},
    {"d": 1, "n": "dir", "m": stat.S_IFDIR, **OWNED, "x": {"user.a": "b"}},
    {"d": 2, "n": "file", "m": stat.S_IFREG, **OWNED, "s": 10, "c": [CHUNK]},
    {"d": 1, "n": "link", "m": stat.S_IFLNK, **OWNED, "l": "/"},
    {"d": 1, "n": "same", "h": 2},
]
VALUES = st.recursive(
    st.sampled_from([None, True, 0.5, "", "..", "a/b", "link", "\0", "Ā", CHUNK, stat.S_IFLNK, stat.S_IFBLK, 2**64])
    | st.integers(-1, 5),
    lambda inner: st.lists(inner, max_size=6) | st.dictionaries(st.sampled_from(["user.a", "trusted.a"]), inner),
    max_leaves=6,
)


def decode(lines: list[dict[str, Any]]) -> list[manifest.Entry]:
    return manifest.decode([json.dumps(line).encode() for line in lines], {})


def changed(index: int, **fields: Any) -> list[dict[str, Any]]:
    return [line | fields if number == index else line for number, line in enumerate(VALID)]


def test_the_seed_is_valid() -> None:
    assert decode(VALID)[2].path == (b"data", b"dir", b"file")


@pytest.mark.parametrize(
    "lines",
    [
        changed(0, m=stat.S_IFLNK, l="/")[:1],
        changed(0, n="seeded"),
        changed(4, d=0),  # beside the data
        changed(4, d=2),  # below a symbolic link
        changed(4, n="link"),
        changed(4, h=1),
        changed(4, h=-1),
        changed(1, n=".."),
        changed(2, n="../file"),
        changed(2, m=stat.S_IFBLK),
        changed(2, x={"security.selinux": "unconfined"}),
        changed(2, c=[CHUNK, CHUNK], s=20),
        changed(2, c=[[*CHUNK[:3], "../../other/packs/1", 0, 60]]),
        [VALID[0], *(VALID[1] | {"d": depth} for depth in range(1, manifest.DEPTH_MAX + 2))],
    ],
)
def test_a_hostile_list_is_refused(lines: list[dict[str, Any]]) -> None:
    with pytest.raises(Corrupt):
        decode(lines)


@SETTINGS
@given(st.integers(0, len(VALID) - 1), st.dictionaries(st.sampled_from("dnmugtaxlhsc"), VALUES, max_size=2))
def test_an_accepted_list_has_only_paths_through_its_own_directories(index: int, fields: dict[str, Any]) -> None:
    try:
        root, *entries = decode(changed(index, **fields))
    except Corrupt:
        return
    modes = {root.path: root.mode}
    for entry in entries:
        assert stat.S_ISDIR(modes[entry.parents])
        assert entry.path not in modes
        assert entry.name not in (b"", b".", b"..")
        assert b"/" not in entry.name
        modes[entry.path] = entry.mode


@SETTINGS
@given(st.binary(max_size=64) | VALUES.map(lambda value: json.dumps(value).encode()))
def test_arbitrary_bytes_are_refused(data: bytes) -> None:
    with pytest.raises(Corrupt):
        manifest.decode([data], {})
    with pytest.raises(Corrupt):
        notes.check({"copied.json": b"[%s]" % data})


RANGES = st.sets(st.integers(0, 20)).map(sorted).map(lambda ends: list(zip(ends[::2], ends[1::2], strict=False)))


@SETTINGS
@given(RANGES, RANGES)
def test_ranges_are_subtracted(ranges: list[tuple[int, int]], removed: list[tuple[int, int]]) -> None:
    def covered(spans: list[tuple[int, int]]) -> list[int]:
        return [at for start, end in spans for at in range(start, end)]

    assert covered(without(ranges, removed)) == [at for at in covered(ranges) if at not in covered(removed)]
