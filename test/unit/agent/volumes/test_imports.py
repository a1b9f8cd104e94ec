"""An import from the client's segments to the volume's files, on plain directories."""

from __future__ import annotations

import os
import struct
from pathlib import Path

import pytest

from cloudless.agent.volumes import imports
from cloudless.archive import segments
from cloudless.archive.packing import Packer
from cloudless.archive.segments import Segment
from cloudless.archive.tarstream import BadArchive
from cloudless.archive.unpacking import Owners, Unpacker
from cloudless.errors import FailedPrecondition
from cloudless.host import linux
from cloudless.host.files import opened
from cloudless.testing.missing import missing

DEFAULT_ACL = struct.pack("<I" + "HHI" * 3, 2, 0x01, 7, 2**32 - 1, 0x04, 5, 2**32 - 1, 0x20, 0, 2**32 - 1)


@pytest.fixture
def data(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    if os.geteuid() != 0:
        missing("root, to change the owners of files")
    monkeypatch.setattr(segments, "BYTES", 10_000)
    (tmp_path / "mount/data").mkdir(parents=True)
    return tmp_path / "mount/data"


@pytest.fixture
def source(tmp_path: Path) -> Path:
    root = tmp_path / "source"
    for name in ("a/b/c", "a/d", "e"):
        (root / name).mkdir(parents=True)
        (root / name / "rows").write_bytes(os.urandom(12_345))
    with (root / "a/sparse").open("wb") as file:
        for offset in (0, 2**20, 2**21):
            os.pwrite(file.fileno(), os.urandom(8192), offset)
        file.truncate(2**22)
    os.link(root / "a/sparse", root / "e/again")
    (root / "link").symlink_to("../outside")
    for path in (root, *root.rglob("*")):
        os.lchown(path, 999, 998)
    (root / "e/rows").chmod(0o4755)
    os.setxattr(root / "e/rows", "user.checked", b"yes")
    os.setxattr(root / "a", "system.posix_acl_default", DEFAULT_ACL)
    root.chmod(0o700)
    return root


def facts(root: Path) -> dict[Path, object]:
    def of(path: Path) -> object:
        status = path.lstat()
        content = os.readlink(path) if path.is_symlink() else path.is_file() and (path.read_bytes(), status.st_nlink)
        attributes = os.listxattr(path, follow_symlinks=False)
        return status.st_mode, status.st_uid, status.st_gid, status.st_mtime_ns, hash(content), attributes

    return {path.relative_to(root): of(path) for path in (root, *root.rglob("*"))}


def packed(source: Path) -> bytes:
    with opened(source) as top:
        return b"".join(Packer(exact=True).stream(top, "", contents=True))


def cut(archive: bytes, piece_bytes: int = 2**20, strip: int = 0) -> list[Segment]:
    pieces = (archive[at : at + piece_bytes] for at in range(0, len(archive), piece_bytes))
    return list(segments.cut(pieces, strip=strip, left_out=lambda name: None))


def add(data: Path, segment: Segment, previous: str, *, dies_after: int | None = None) -> None:
    with opened(imports.open_segment(data, previous=previous, position=segment.position)) as staging:
        unpacker = Unpacker(staging, owners=Owners.ARCHIVE, exact=True, in_place=True, continues=segment.continues)
        unpacker.feed(bytes(segment.data[:dies_after]))
        if dies_after is None:
            assert unpacker.finish().left_out == []
            imports.close_segment(data)
        unpacker.abandon()


def add_all(data: Path, source: Path) -> str:
    previous = ""
    for segment in cut(packed(source)):
        add(data, segment, previous)
        previous = segment.position
    return previous


def test_the_files_arrive_whole_though_each_segment_is_interrupted_and_repeated(data: Path, source: Path) -> None:
    imports.begin(data, may_replace=False, in_use=False)
    previous = ""
    for segment in cut(packed(source)):
        assert len(segment.data) < 3 * segments.BYTES
        add(data, segment, previous, dies_after=len(segment.data) * 2 // 3)
        assert imports.progress(data).position == previous
        for _ in ("the answer is lost", "again"):
            add(data, segment, previous)
        assert (imports.is_importing(data), imports.is_empty(data)) == (True, True)
        previous = segment.position
    for _ in ("the answer is lost", "again"):
        imports.finish(data, position=previous, may_replace=False)
    assert (facts(data), imports.is_importing(data)) == (facts(source), False)
    assert (data / "a/sparse").stat().st_blocks * 512 < 2**20


def test_positions_depend_on_the_files_alone(data: Path, source: Path) -> None:
    first = [each.position for each in cut(packed(source))]
    os.utime(source / "e/rows", ns=(1, (source / "e/rows").stat().st_mtime_ns))
    assert [each.position for each in cut(packed(source), 777)] == first
    (source / "e/rows").write_bytes(os.urandom(12_345))
    assert cut(packed(source))[-1].position != first[-1]


def test_a_truncated_or_empty_archive_has_no_last_segment(data: Path, source: Path) -> None:
    with pytest.raises(BadArchive, match="ends too early"):
        cut(packed(source)[:-1024])
    with pytest.raises(BadArchive, match="no files at that depth"):
        cut(packed(source), strip=9)


def test_segments_of_another_source_are_refused(data: Path, source: Path) -> None:
    first, second, *_ = cut(packed(source))
    imports.begin(data, may_replace=False, in_use=False)
    add(data, first, "")
    add(data, second, first.position, dies_after=1000)
    for previous, position in ((first.position, "2:other"), ("1:other", second.position), (second.position, "3:")):
        with pytest.raises(FailedPrecondition, match="has changed"):
            imports.open_segment(data, previous=previous, position=position)
    with pytest.raises(FailedPrecondition, match="has changed"):
        imports.finish(data, position=first.position, may_replace=False)


def test_files_are_replaced_only_on_request_and_stay_until_the_end(data: Path, source: Path) -> None:
    imports.begin(data, may_replace=False, in_use=False)
    position = add_all(data, source)
    (data / "copied-meanwhile").write_text("rows")
    with pytest.raises(FailedPrecondition, match="already has files"):
        imports.finish(data, position=position, may_replace=False)
    imports.cancel(data)
    assert (os.listdir(data.parent), os.listdir(data)) == (["data"], ["copied-meanwhile"])
    for may_replace, in_use, why in ((False, False, "already has files"), (True, True, "a replica uses")):
        with pytest.raises(FailedPrecondition, match=why):
            imports.begin(data, may_replace=may_replace, in_use=in_use)
    assert not imports.is_importing(data)


def test_a_crash_after_the_exchange_completes_the_import(data: Path, source: Path) -> None:
    (data / "old").write_text("rows")
    imports.begin(data, may_replace=True, in_use=False)
    position = add_all(data, source)
    linux.exchange(data, data.parent / "import")
    imports.finish(data, position=position, may_replace=True)
    assert (facts(data), imports.is_importing(data)) == (facts(source), False)
