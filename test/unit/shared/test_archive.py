"""Archives of `cp` in both directions: trees round-trip unchanged, and hostile archives cannot escape the target."""

from __future__ import annotations

import io
import os
import socket
import stat
import sys
import tarfile
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from cloudless.archive import tarstream
from cloudless.archive.packing import Packer
from cloudless.archive.report import Report
from cloudless.archive.tarstream import DONE, END, BadArchive, Decoder, Entry, Kind, header
from cloudless.archive.unpacking import Unpacker


def packed(path: Path, name: str = "", **options: Any) -> tuple[bytes, Report]:
    packer = Packer()
    descriptor = os.open(path, os.O_RDONLY)
    try:
        return b"".join(packer.stream(descriptor, name or path.name, **options)), packer.report
    finally:
        os.close(descriptor)


def unpacked(data: bytes, base: Path, *, size: int = 1000, **options: Any) -> Report:
    descriptor = os.open(base, os.O_RDONLY | os.O_DIRECTORY)
    unpacker = Unpacker(descriptor, **options)
    try:
        for at in range(0, len(data), size):
            unpacker.feed(data[at : at + size])
        return unpacker.finish()
    finally:
        unpacker.abandon()
        os.close(descriptor)


def tree(path: Path) -> dict[str, tuple[str, int, bytes]]:
    found = {}
    for at in sorted(path.rglob("*")):
        status = at.lstat()
        mode = stat.S_IMODE(status.st_mode)
        if at.is_symlink():
            found[str(at.relative_to(path))] = ("link", 0, os.fsencode(os.readlink(at)))
        elif at.is_dir():
            found[str(at.relative_to(path))] = ("folder", mode, b"")
        else:
            found[str(at.relative_to(path))] = (f"file {int(status.st_mtime)}", mode, at.read_bytes())
    return found


@pytest.fixture
def source(tmp_path: Path) -> Path:
    top = tmp_path / "source"
    (top / "a/b").mkdir(parents=True)
    (top / "a/empty").mkdir()
    (top / "a/file").write_bytes(b"x" * 513)
    (top / "a/none").write_bytes(b"")
    (top / "a/b/program").write_bytes(os.urandom(70_000))
    (top / "a/b/program").chmod(0o4755)
    (top / "a/link").symlink_to("b/program")
    (top / "a/away").symlink_to("/etc/passwd")
    deep = top / ("d" * 120)
    deep.mkdir()
    (deep / ("ü" * 60)).write_bytes(b"long")
    Path(os.fsdecode(os.fsencode(top) + b"/\xff\xfe")).write_bytes(b"no text")
    os.utime(top / "a/file", (1, 1_000_000_000))
    closed = top / "closed"
    closed.mkdir()
    (closed / "in").write_bytes(b"in")
    closed.chmod(0o500)
    return top


@pytest.mark.parametrize("size", [17, 511, 100_000])
def test_tree_round_trips(source: Path, tmp_path: Path, size: int) -> None:
    data, report = packed(source)
    assert not report.left_out
    out = tmp_path / "out"
    out.mkdir()
    done = unpacked(data, out, size=size)
    assert tree(out / "source") == tree(source)
    assert (done.files, done.bytes) == (report.files, report.bytes)
    again = tmp_path / "renamed"
    again.mkdir()
    unpacked(data, again, rename="other", size=size)
    assert tree(again / "other") == tree(source)


def test_other_tar_programs_read_the_archive(source: Path, tmp_path: Path) -> None:
    data, _ = packed(source)
    with tarfile.open(fileobj=io.BytesIO(data)) as archive:
        # also allow links that point outside, because this test wrote the archive
        archive.extraction_filter = lambda member, _: member
        archive.extractall(tmp_path / "out")
    assert tree(tmp_path / "out/source") == tree(source)


@pytest.mark.parametrize("form", [tarfile.USTAR_FORMAT, tarfile.GNU_FORMAT, tarfile.PAX_FORMAT])
def test_archives_from_other_tar_programs_are_read(source: Path, tmp_path: Path, form: int) -> None:
    buffer = io.BytesIO()
    if form == tarfile.USTAR_FORMAT:
        (source / ("d" * 120) / ("ü" * 60)).unlink()  # too long for that tar format
    with tarfile.open(fileobj=buffer, mode="w", format=form) as archive:
        archive.add(source, "source")
    out = tmp_path / "out"
    out.mkdir()
    unpacked(buffer.getvalue(), out)
    assert tree(out / "source") == tree(source)


def test_directory_contents_and_a_single_file_can_be_archived(source: Path, tmp_path: Path) -> None:
    data, _ = packed(source / "a", contents=True)
    out = tmp_path / "out"
    out.mkdir()
    unpacked(data, out)
    assert tree(out) == tree(source / "a")
    data, _ = packed(source / "a/file")
    unpacked(data, out, rename="renamed")
    assert (out / "renamed").read_bytes() == b"x" * 513


def entry(path: str, kind: Kind = Kind.FILE, data: bytes = b"", **more: Any) -> bytes:
    return header(Entry(path, kind, size=len(data), **more)) + data + tarstream.padding(len(data))


HOSTILE = [
    ("upwards", entry("../out-of-it", data=b"x"), BadArchive),
    ("upwards within", entry("a/../../out-of-it", data=b"x"), BadArchive),
    ("absolute", entry("/OUTSIDE/absolute", data=b"x"), None),
    ("through a link of its own", entry("l", Kind.SYMLINK, target="OUTSIDE") + entry("l/x", data=b"x"), None),
    ("through a relative one", entry("l", Kind.SYMLINK, target="..") + entry("l/outside/x", data=b"x"), None),
    ("a folder over a link", entry("l", Kind.SYMLINK, target="OUTSIDE") + entry("l", Kind.DIRECTORY), None),
    ("onto a link", entry("l", Kind.SYMLINK, target="OUTSIDE/secret") + entry("l", data=b"x"), None),
    ("through a link that was there", entry("there/x", data=b"x"), None),
    ("a hard link upwards", entry("h", Kind.HARDLINK, target="../outside/secret") + entry("h", data=b"x"), BadArchive),
    ("a hard link through one", entry("h", Kind.HARDLINK, target="there/secret") + entry("h", data=b"x"), None),
    ("a hard link to a link", entry("l", Kind.SYMLINK, target="OUTSIDE/secret")
     + entry("h", Kind.HARDLINK, target="l") + entry("h", data=b"x"), None),
    ("a hard link to a link, higher up", entry("a/b/l", Kind.SYMLINK, target="../../outside/secret")
     + entry("a/h", Kind.HARDLINK, target="a/b/l") + entry("a/h/x", data=b"x"), None),
    ("a chain of links", entry("d", Kind.DIRECTORY, mode=0o755) + entry("d/up", Kind.SYMLINK, target="..")
     + entry("e", Kind.SYMLINK, target="d/up/..") + entry("e/outside/x", data=b"x"), None),
]  # fmt: skip


@pytest.mark.parametrize("inward", [False, True])
@pytest.mark.parametrize(("what", "data", "error"), HOSTILE, ids=[case[0] for case in HOSTILE])
def test_extraction_cannot_escape_the_target(tmp_path: Path, what: str, data: bytes, error: Any, inward: bool) -> None:
    base, outside = tmp_path / "base", tmp_path / "outside"
    base.mkdir()
    outside.mkdir()
    (outside / "secret").write_bytes(b"secret")
    (outside / "secret").chmod(0o640)  # unlike any entry, whatever the umask
    before = tree(outside)
    (base / "there").symlink_to(outside)
    data = b"".join(header(fixed(item, outside)) if isinstance(item, Entry) else item for item in decoded(data + END))
    if error is not None:
        with pytest.raises(error):
            unpacked(data, base, inward=inward)
    else:
        unpacked(data, base, inward=inward)
    assert tree(outside) == before
    assert sorted(os.listdir(tmp_path)) == ["base", "outside"]
    assert not any(name.endswith(".cloudless") for name in os.listdir(base))
    if inward:
        for link in base.rglob("*"):
            if link.is_symlink() and link.name != "there":
                assert link.resolve().is_relative_to(base)


def decoded(data: bytes) -> list[Any]:
    decoder = Decoder()
    found: list[Any] = []
    for item in decoder.feed(data):
        if isinstance(item, bytes):
            found.append(item + tarstream.padding(len(item)))
        elif item is not DONE:
            found.append(item)
    return [*found, END]


def fixed(item: Entry, outside: Path) -> Entry:
    """The entry with the real path of the outside directory filled in."""
    place = str(outside)
    return Entry(
        item.path.replace("/OUTSIDE", place),
        item.kind,
        mode=item.mode,
        size=item.size,
        target=item.target.replace("OUTSIDE", place),
    )


def test_devices_pipes_and_sockets_are_left_out_and_named(tmp_path: Path) -> None:
    source = tmp_path / "source"
    source.mkdir()
    os.mkfifo(source / "pipe")
    (source / "file").write_bytes(b"x")
    with socket.socket(socket.AF_UNIX) as listening:
        listening.bind(str(source / "socket"))
        data, report = packed(source)
    assert sorted(line.partition(":")[0] for line in report.left_out) == ["source/pipe", "source/socket"]
    out = tmp_path / "out"
    out.mkdir()
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        device = tarfile.TarInfo("device")
        device.type, device.devmajor, device.devminor = tarfile.CHRTYPE, 1, 3
        archive.addfile(device)
    assert unpacked(buffer.getvalue(), out).left_out == ["device: not a file, directory or link"]
    assert unpacked(data, out).files == 1
    assert os.listdir(out) == ["source"]


def test_existing_file_is_replaced_only_when_complete(tmp_path: Path) -> None:
    (tmp_path / "file").write_bytes(b"old")
    data = entry("file", data=b"n" * 2000, mode=0o600) + END
    for end in (1200, len(data) - 1024):  # cut in the middle of the content, and complete but without the end marker
        with pytest.raises(BadArchive, match="too early"):
            unpacked(data[:end], tmp_path)
        assert [at.name for at in tmp_path.iterdir()] == ["file"]
    unpacked(data, tmp_path)
    assert (tmp_path / "file").read_bytes() == b"n" * 2000
    assert stat.S_IMODE((tmp_path / "file").stat().st_mode) == 0o600
    (tmp_path / "folder").mkdir()
    report = unpacked(entry("folder", data=b"x") + entry("file/below", data=b"x") + END, tmp_path)
    assert [line.partition(":")[0] for line in report.left_out] == ["folder", "file/below"]


def test_modes_are_masked_where_asked(tmp_path: Path) -> None:
    unpacked(entry("file", mode=0o6755) + END, tmp_path, mode_mask=0o777)
    assert stat.S_IMODE((tmp_path / "file").stat().st_mode) == 0o755


@pytest.mark.parametrize(
    ("data", "says"),
    [
        (b"x" * 512, "checksum"),
        (entry("a")[:-1] + b"\1", "checksum"),
        (END[:512] + entry("a"), "after the end"),
        (tarstream._block(b"x", b"", b"x", mode=0, size=1 << 30, mtime_s=0), "an extended header has an invalid size"),
        (tarstream._block(b"x", b"", b"L", mode=0, size=0, mtime_s=0), "an extended header has an invalid size"),
        (tarstream._block(b"x", b"", b"x", mode=0, size=9, mtime_s=0) + b"99 a=b\n".ljust(512, b"\0"), "pax"),
        (tarstream._block(b"x", b"", b"x", mode=0, size=9, mtime_s=0) + b"11 size=-1\n".ljust(512, b"\0"), "pax"),
        (tarstream._block(b"x", b"", b"S", mode=0, size=1, mtime_s=0), "sparse"),
        (tarstream._block(b"", b"", b"0", mode=0, size=0, mtime_s=0), "empty"),
    ],
)
def test_malformed_archive_is_refused(tmp_path: Path, data: bytes, says: str) -> None:
    with pytest.raises(BadArchive, match=says):
        unpacked(data + END, tmp_path)


def test_large_sizes_and_long_links_survive_their_headers() -> None:
    for given in (
        Entry("f" * 4000, Kind.FILE, size=1 << 40, mtime_s=5),
        Entry("l", Kind.SYMLINK, target="t" * 3000),
        Entry("d/", Kind.DIRECTORY, mode=0o1777),
    ):
        assert next(iter(Decoder().feed(header(given)))) == given
    with pytest.raises(BadArchive):
        header(Entry("f" * 5000, Kind.FILE))


def test_deep_tree_keeps_few_directories_open(tmp_path: Path) -> None:
    at = tmp_path / "top"
    at.mkdir()
    here = os.open(at, os.O_RDONLY)
    for _ in range(300):
        os.mkdir("d", dir_fd=here)
        below = os.open("d", os.O_RDONLY, dir_fd=here)
        os.close(here)
        here = below
    os.close(here)
    before = len(os.listdir("/proc/self/fd"))
    _, report = packed(at)
    assert "deep" in report.left_out[0]
    assert len(os.listdir("/proc/self/fd")) == before
    generator = Packer().stream(top := os.open(at, os.O_RDONLY), "top")
    for _ in range(40):
        next(generator)
    generator.close()
    os.close(top)
    assert len(os.listdir("/proc/self/fd")) == before


class Interrupt(BaseException):
    """A stand-in for KeyboardInterrupt, which would abort the test run if it came too late."""


def test_interrupt_at_any_point_leaves_no_partial_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An interrupt is delivered when a call returns, before its result is stored."""
    archive = header(Entry("data", Kind.FILE, size=3)) + b"abc".ljust(512, b"\0")
    archive += header(Entry("link", Kind.SYMLINK, target="data")) + END
    monkeypatch.setattr(sys, "unraisablehook", lambda _: None)  # an exception in a finalizer is dropped
    left = moment = 0

    def interrupt(_frame: object, event: str, _argument: object) -> None:
        nonlocal left
        left -= event in ("return", "c_return")
        if left == 0:
            sys.setprofile(None)
            raise Interrupt

    while left <= 0:  # otherwise it ran to completion
        left = moment = moment + 1
        folder = tmp_path / str(moment)
        folder.mkdir()
        base = os.open(folder, os.O_RDONLY)
        unpacker = Unpacker(base)
        with suppress(Interrupt):
            sys.setprofile(interrupt)
            unpacker.feed(archive)
            sys.setprofile(None)
        unpacker.abandon()
        os.close(base)
        assert {path.name for path in folder.iterdir()} <= {"data", "link"}, f"after call {moment}"
    assert len(list(folder.iterdir())) == 2
