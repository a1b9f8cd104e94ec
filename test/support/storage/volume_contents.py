"""Files of every kind, and changes to them, for tests that copy a volume."""

from __future__ import annotations

import os
import random
import shutil
import stat
import struct
from pathlib import Path

from cloudless.testing.storage.snapshot_volumes import MIB

ACL = struct.pack("<I" + "HHi" * 5, 2, 1, 7, -1, 2, 5, 1234, 4, 5, -1, 16, 5, -1, 32, 0, -1)
CAPABILITY = struct.pack("<5I", 0x0200_0001, 1 << 10, 0, 0, 0)


def noise(size: int, seed: int = 0) -> bytes:
    return random.Random(seed).randbytes(size)


def overwrite(path: Path, offset: int, data: bytes) -> None:
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(data)


def fill_with_every_kind(data: Path, outside: str) -> None:
    (data / "dir/deep").mkdir(parents=True)
    (data / "dir/text").write_text("a readable secret\n" * 100)
    (data / "empty").touch()
    for name in (b"\xff\xfe", b"new\nline", b" ", b"-rf", b'\\u0000"', "größe".encode(), b"n" * 255):
        (data / os.fsdecode(name)).write_bytes(name)
    with (data / "sparse").open("wb") as file:
        file.seek(5 * MIB)
        file.write(b"island")
        file.truncate(20 * MIB)
    (data / "outside").symlink_to(outside)
    (data / "dangling").symlink_to("../../nowhere")
    os.link(data / "dir/text", data / "dir/deep/same")
    os.link(data / "outside", data / "same-link", follow_symlinks=False)
    os.mkfifo(data / "pipe")
    os.mknod(data / "socket", stat.S_IFSOCK | 0o777)
    os.mknod(data / "whiteout", stat.S_IFCHR, 0)
    os.chown(data / "dir/text", 70, 100_070)
    os.chown(data / "outside", 5, 6, follow_symlinks=False)
    (data / "dir/text").chmod(0o6750)
    os.setxattr(data / "dir/text", "security.capability", CAPABILITY)
    os.setxattr(data / "dir/text", "user.binary", b"\0\xff")
    os.setxattr(data / "dir", "system.posix_acl_default", ACL)
    os.setxattr(data / "empty", "system.posix_acl_access", ACL)
    os.utime(data / "empty", ns=(1, -1_000_000_001))
    data.chmod(0o1750)


def change_something(data: Path, rng: random.Random, outside: Path) -> None:
    directories = [data, *(path for path in sorted(data.iterdir()) if stat.S_ISDIR(path.lstat().st_mode))]
    files = [path for each in directories for path in sorted(each.iterdir()) if stat.S_ISREG(path.lstat().st_mode)]
    path, action = rng.choice(directories) / rng.choice("abcd"), rng.randrange(8)
    if action < 2 and files:
        overwrite(file := rng.choice(files), rng.randrange(MIB), rng.randbytes(5000))
        os.truncate(file, rng.randrange(MIB))
        os.setxattr(file, f"user.{rng.choice('xy')}", rng.randbytes(2))
        return
    if os.path.lexists(path):
        shutil.rmtree(path) if stat.S_ISDIR(path.lstat().st_mode) else path.unlink()
    files = [file for file in files if file.exists()]
    if action == 2:
        path.symlink_to(rng.choice([outside, outside / "file"]))
    elif action == 3:
        path.mkdir()
    elif action in (4, 5) and files:
        (os.link if action == 4 else os.rename)(rng.choice(files), path)
    else:
        path.write_bytes(noise(300_000, rng.randrange(3)))


# Writes a rising number to the start of one file, then to a mapped page at the end of another, then to a renamed file.
WRITER = """
import itertools, mmap, os
first, second = os.open("a", os.O_RDWR), mmap.mmap(os.open("b", os.O_RDWR), 0)
for n in itertools.count(1):
    os.pwrite(first, b"%9d" % n, 0)
    second[-9:] = b"%9d" % n
    with open("new", "w") as file:
        file.write(str(n))
    os.rename("new", "c")
    if n == 1:
        print(flush=True)
"""
