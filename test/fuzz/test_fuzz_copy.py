"""Fuzzes the archives of `cp`. For any bytes and chunking, nothing is written outside the directory, no partial file
remains, memory is bounded, and unreadable input gets a named error."""

from __future__ import annotations

import io
import os
import shutil
import tarfile
import tempfile
import tracemalloc
from pathlib import Path

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from cloudless.archive.tarstream import BadArchive, Decoder, Entry, Kind, header, padding, parts
from cloudless.archive.unpacking import Unpacker

FUZZ = settings(max_examples=60, deadline=None, suppress_health_check=list(HealthCheck))

names = st.one_of(
    st.lists(st.sampled_from(["a", "b", "..", ".", "", "secret", "outside"]), min_size=1, max_size=4).map("/".join),
    st.text(max_size=12),
)
entries = st.tuples(
    names,
    st.sampled_from([Kind.FILE, Kind.DIRECTORY, Kind.SYMLINK, Kind.HARDLINK]),
    st.integers(0, 0o7777),
    st.binary(max_size=1500),
    names | st.sampled_from(["../outside", "../outside/secret", "/etc/passwd", "a", "a/.."]),
)
cuts = st.lists(st.integers(1, 3000), min_size=1, max_size=20)


def archive_of(items: list[tuple[str, Kind, int, bytes, str]]) -> bytes:
    out = b""
    for name, kind, mode, data, target in items:
        data = data if kind is Kind.FILE else b""
        link = target if kind in (Kind.SYMLINK, Kind.HARDLINK) else ""
        try:
            out += header(Entry(name, kind, mode=mode, size=len(data), target=link)) + data + padding(len(data))
        except BadArchive:
            continue
    return out + bytes(1024)


def unpack(data: bytes, sizes: list[int], *, inward: bool, rename: str | None) -> None:
    top = Path(tempfile.mkdtemp())
    try:
        base, outside = top / "base", top / "outside"
        base.mkdir()
        outside.mkdir()
        (outside / "secret").write_bytes(b"secret")
        (base / "b").symlink_to("../outside")
        descriptor = os.open(base, os.O_RDONLY)
        unpacker = Unpacker(descriptor, inward=inward, rename=rename)
        try:
            at = number = 0
            while at < len(data):
                size = sizes[number % len(sizes)]
                unpacker.feed(data[at : at + size])
                at, number = at + size, number + 1
            unpacker.finish()
        except BadArchive:
            pass
        finally:
            unpacker.abandon()
            os.close(descriptor)
        assert os.listdir(top) in (["base", "outside"], ["outside", "base"])
        assert os.listdir(outside) == ["secret"]
        assert (outside / "secret").read_bytes() == b"secret"
        assert (outside / "secret").stat().st_nlink == 1
        for folder, _, files in os.walk(base):
            assert not [name for name in files if name.endswith(".cloudless")]
            if inward:
                for name in (*files, *os.listdir(folder)):
                    path = Path(folder, name)
                    if path.is_symlink() and path != base / "b" and (base / "b").is_symlink():
                        link = os.readlink(path)
                        assert not link.startswith("/")
                        assert ".." not in Path(os.path.normpath(path.relative_to(base).parent / link)).parts
    finally:
        shutil.rmtree(top)


@FUZZ
@given(st.lists(entries, max_size=8), cuts, st.booleans(), st.sampled_from([None, "new"]))
def test_path_traversal_archives_stay_inside_the_directory(items, sizes, inward, rename) -> None:
    unpack(archive_of(items), sizes, inward=inward, rename=rename)


@FUZZ
@given(st.lists(entries, min_size=1, max_size=4), st.data(), cuts)
def test_damaged_archives(items, data, sizes) -> None:
    archive = bytearray(archive_of(items))
    for _ in range(data.draw(st.integers(1, 6))):
        archive[data.draw(st.integers(0, len(archive) - 1))] = data.draw(st.integers(0, 255))
    cut = data.draw(st.integers(0, len(archive)))
    unpack(bytes(archive[:cut]), sizes, inward=True, rename=None)


@FUZZ
@given(st.binary(max_size=4000), cuts)
def test_arbitrary_bytes_are_unpacked_or_refused(data, sizes) -> None:
    unpack(data, sizes, inward=True, rename=None)


@FUZZ
@given(st.sampled_from([b"x", b"g", b"L", b"K"]), st.binary(max_size=2000), st.booleans())
def test_extra_headers(kind, content, valid) -> None:
    """Extended headers with arbitrary content and a valid checksum, so that they are parsed."""
    info = tarfile.TarInfo("x")
    info.type, info.size = kind, len(content) if valid else 1 << 32
    head = info.tobuf(tarfile.USTAR_FORMAT)
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        tar.addfile(tarfile.TarInfo("after"))
    unpack(head + content + padding(len(content)) + buffer.getvalue(), [700], inward=True, rename=None)


@FUZZ
@given(st.lists(entries, max_size=6), cuts)
def test_decoding_does_not_depend_on_chunk_boundaries(items, sizes) -> None:
    data = archive_of(items)
    whole = list(Decoder().feed(data))
    decoder, at, number, pieces = Decoder(), 0, 0, []
    while at < len(data):
        size = sizes[number % len(sizes)]
        pieces += list(decoder.feed(data[at : at + size]))
        at, number = at + size, number + 1

    def joined(found):
        out = []
        for item in found:
            if isinstance(item, bytes) and out and isinstance(out[-1], bytes):
                out[-1] += item
            else:
                out.append(item)
        return out

    assert joined(whole) == joined(pieces)
    assert decoder.ended


@given(st.text(max_size=40))
def test_path_parts_never_traverse_upwards(name) -> None:
    try:
        found = parts(name)
    except BadArchive:
        return
    assert all(part not in ("", ".", "..") and "/" not in part for part in found)


def test_memory_is_bounded_whatever_a_header_says() -> None:
    info = tarfile.TarInfo("x")
    info.size = 1 << 34
    tracemalloc.start()
    try:
        decoder = Decoder()
        for _ in decoder.feed(info.tobuf()):
            pass
        for _ in range(200):
            for _ in decoder.feed(bytes(1 << 18)):
                pass
        assert tracemalloc.get_traced_memory()[1] < 4 * 2**20
    finally:
        tracemalloc.stop()
