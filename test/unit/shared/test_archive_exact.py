"""The archive of a volume keeps what a snapshot keeps, and GNU tar and Python's tarfile agree on its format."""

from __future__ import annotations

import io
import os
import shutil
import stat
import struct
import subprocess
import tarfile
from pathlib import Path
from typing import Any

import pytest

from cloudless.archive.packing import Packer
from cloudless.archive.sparse import Sparse, coalesced
from cloudless.archive.tarstream import END, BadArchive, Decoder, Entry, Kind, header, padding
from cloudless.archive.unpacking import Owners, Unpacker
from cloudless.testing.missing import missing

MIB = 2**20
ACL = struct.pack("<I", 2) + b"".join(
    struct.pack("<HHi", *each) for each in ((1, 7, -1), (2, 5, 1234), (4, 5, -1), (16, 5, -1), (32, 0, -1))
)
CAPABILITY = struct.pack("<5I", 0x0200_0001, 1 << 10, 0, 0, 0)
GNU_OPTIONS = ("--numeric-owner", "--xattrs", "--xattrs-include=*")


@pytest.fixture
def source(tmp_path: Path) -> Path:
    if os.geteuid() != 0 or not shutil.which("tar"):
        missing("root and GNU tar")
    root = tmp_path / "source"
    (root / "dir").mkdir(parents=True)
    with (root / "dir" / ("sparse" * 30)).open("wb") as file:
        for number in range(60):  # more than the header and one block of an old GNU map hold
            file.seek(number * 65536 + 8192)
            file.write(b"range %d" % number)
        file.truncate(8 * MIB)
    for name, tail in (("hole", b""), ("tail", b"end")):
        with (root / name).open("wb") as file:
            file.truncate(MIB)
            file.seek(MIB)
            file.write(tail)
    for name in ("program", "dir/plain", os.fsdecode(b"\xff name")):
        (root / name).write_text("content")
    (root / "empty").touch()
    (root / "link").symlink_to("nowhere")
    os.link(root / "program", root / "dir/again")
    os.link(root / "tail", root / "tail-again")
    os.mkfifo(root / "pipe")
    os.mknod(root / "whiteout", stat.S_IFCHR | 0o600, 0)
    for number, path in enumerate([root, *root.rglob("*")]):
        os.chown(path, 1000 + number, 3_000_000, follow_symlinks=False)
    (root / "program").chmod(0o4755)
    root.chmod(0o2750)
    os.setxattr(root / "program", "security.capability", CAPABILITY)
    os.setxattr(root / "program", "user.a=b%3D", b"\0\xff\n")
    os.setxattr(root / "dir", "system.posix_acl_default", ACL)
    os.setxattr(root / "empty", "system.posix_acl_access", ACL)
    for path in [root, *root.rglob("*")]:
        os.utime(path, ns=(4 * 10**18 + 1, 1_700_000_000_123_456_789), follow_symlinks=False)
    os.utime(root / "empty", ns=(4 * 10**18, -1_500_000_000))
    return root


def described(root: Path, *, metadata: bool = True) -> dict[str, Any]:
    found = {}
    for path in [root, *root.rglob("*")]:
        status = path.lstat()
        facts: list[Any] = [status.st_mode, status.st_uid, status.st_gid, status.st_nlink]
        if stat.S_ISREG(status.st_mode):
            facts += [hash(path.read_bytes()), status.st_blocks * 512 < MIB]
        if metadata:
            names = sorted(os.listxattr(path, follow_symlinks=False))
            facts += [status.st_mtime_ns, [(name, os.getxattr(path, name, follow_symlinks=False)) for name in names]]
        found[str(path.relative_to(root))] = facts
    return found


def packed(root: Path, **options: bool) -> bytes:
    descriptor, packer = os.open(root, os.O_RDONLY), Packer(**options)
    try:
        return b"".join(packer.stream(descriptor, "root", contents=True))
    finally:
        os.close(descriptor)


def unpacked(archive: bytes, root: Path) -> Path:
    root.mkdir(exist_ok=True)
    descriptor = os.open(root, os.O_RDONLY)
    unpacker = Unpacker(descriptor, owners=Owners.ARCHIVE, exact=True)
    try:
        for start in range(0, len(archive), 10_007):
            unpacker.feed(archive[start : start + 10_007])
        assert unpacker.finish().left_out == []
    finally:
        unpacker.abandon()
        os.close(descriptor)
    return root


def test_exact_tree_round_trips(source: Path, tmp_path: Path) -> None:
    os.mknod(source / "socket", stat.S_IFSOCK | 0o660)
    os.setxattr(source / "dir", "trusted.overlay.opaque", b"y")
    archive = packed(source, exact=True)
    assert len(archive) < MIB
    for _ in ("into an empty directory", "over the same files"):
        target = unpacked(archive, tmp_path / "target")
        assert (target / "tail").stat().st_atime_ns == 4 * 10**18 + 1
        assert described(target) == described(source)


def test_gnu_tar_reads_the_archive(source: Path, tmp_path: Path) -> None:
    (target := tmp_path / "target").mkdir()
    command = ["tar", "-x", *GNU_OPTIONS, "-C", target]
    subprocess.run(command, input=packed(source, exact=True), check=True, capture_output=True)
    for root in (source, target):  # it gives a directory its default ACL too early, so files inherit that
        shutil.rmtree(root / "dir")
        os.utime(root, (0, 0))
    assert described(target) == described(source)


def test_tarfile_reads_the_archive(source: Path, tmp_path: Path) -> None:
    with tarfile.open(fileobj=io.BytesIO(packed(source, exact=True))) as archive:
        archive.extraction_filter = lambda member, _: member
        archive.extractall(tmp_path / "target", numeric_owner=True)
    assert described(tmp_path / "target", metadata=False) == described(source, metadata=False)


@pytest.mark.parametrize("version", ["gnu", "0.0", "0.1", "1.0"])
def test_the_sparse_archives_of_gnu_tar_are_read(source: Path, tmp_path: Path, version: str) -> None:
    is_pax = version != "gnu"
    options = ["--format=pax", f"--sparse-version={version}", *GNU_OPTIONS] if is_pax else ["--format=gnu"]
    os.utime(source / "empty", (0, 0))
    archive = subprocess.run(["tar", "-cS", *options, "-C", source, "."], check=True, capture_output=True).stdout
    assert len(archive) < MIB
    (target := tmp_path / "target").mkdir()
    wanted = described(source, metadata=is_pax)
    if not is_pax:  # no backup, so the directory keeps its owner and mode
        wanted["."][:3] = described(target)["."][:3]
    assert described(unpacked(archive, target), metadata=is_pax) == wanted


def test_the_zeros_in_an_archive_of_an_earlier_release_become_holes(source: Path, tmp_path: Path) -> None:
    target = unpacked(packed(source / "dir", owners=True), tmp_path / "target")
    name = "sparse" * 30
    assert described(target, metadata=False)[name] == described(source / "dir", metadata=False)[name]


def test_the_metadata_of_a_link_does_not_reach_its_target(source: Path, tmp_path: Path) -> None:
    before = described(source)
    link = header(Entry("a", Kind.SYMLINK, 0o777, target=str(source / "program"), uid=7, mtime_ns=1))
    assert (unpacked(link + END, tmp_path / "target") / "a").lstat().st_uid == 7
    assert described(source) == before


@pytest.mark.parametrize("ranges", [((0, 9),), ((512, 1), (0, 3)), ((1022, 4),)])
def test_a_map_that_does_not_fit_the_file_is_refused(ranges: tuple[tuple[int, int], ...]) -> None:
    archive = header(Entry("a", Kind.FILE, size=4, sparse=Sparse(1024, ranges))) + b"data" + padding(4) + END
    with pytest.raises(BadArchive, match="map of a sparse file"):
        list(Decoder(sparse=True).feed(archive))


def test_a_sparse_file_with_more_than_8_gib_of_data_has_its_size() -> None:
    entry = Entry("a", Kind.FILE, size=9 * 2**30, sparse=Sparse(2**40, ((512, 9 * 2**30),)))
    (found,) = Decoder(sparse=True).feed(header(entry))
    member = tarfile.TarFile(fileobj=io.BytesIO(header(entry))).firstmember
    assert (found.size, member.size, member.sparse[0]) == (entry.size, 2**40, (512, entry.size))


def test_the_smallest_holes_are_filled_when_there_are_too_many() -> None:
    assert coalesced([(0, 512), (8192, 512), (MIB, 512)], 2) == ((0, 8704), (MIB, 512))
