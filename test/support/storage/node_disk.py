"""A small file system as a node's disk, which can fill or lose power."""

from __future__ import annotations

import asyncio
import fcntl
import functools
import os
import struct
import subprocess
from collections.abc import Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cloudless.agent.volumes.disk import filesystems
from cloudless.agent.volumes.store import VolumeStore
from cloudless.dev import mounts
from cloudless.host import linux
from cloudless.testing.missing import missing

MIB = 2**20
FS_IOC_SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, 2
_CLONE_NEWNS, _MS_REC, _MS_SLAVE = 0x20000, 0x4000, 0x80000


class Disk:
    def __init__(self, directory: Path, size_bytes: int) -> None:
        if why := filesystems.why_no_pool():
            missing(f"volumes: {why}")
        self.image, self.root = directory / "node.img", directory / "node"
        self.root.mkdir()
        with self.image.open("wb") as file:
            file.truncate(size_bytes)
        subprocess.run(
            ["mkfs.ext4", "-q", "-m", "0", "-E", "lazy_itable_init=1,lazy_journal_init=1", "-N", "4096", self.image],
            check=True,
        )
        self.mount()

    def mount(self) -> None:
        subprocess.run(["mount", "-o", "loop", self.image, self.root], check=True)

    def store(self) -> VolumeStore:
        """As a new agent has it."""
        return VolumeStore(self.root / "agent")

    def close(self) -> None:
        mounts.unmount_below(self.root)
        for image in self.image.parent.glob("*.img"):
            image.unlink()

    def cut_power(self) -> Disk:
        """Only what has reached the disk is there afterwards."""
        shut_down(self.root)
        survivor = self.image.with_name("survivor.img")
        subprocess.run(["cp", "--sparse=always", self.image, survivor], check=True)
        mounts.unmount_below(self.root)
        self.image = survivor
        self.mount()
        return self


def in_own_mount_namespace(test: Callable[[Disk], Coroutine[None, None, None]]) -> Callable[[Disk], None]:
    """For a test that needs its unmounts to take effect at once. Otherwise any container or host that another test
    starts meanwhile gets a copy of the mounts, and keeps their file systems in use."""

    def in_thread(disk: Disk) -> None:
        linux.checked(linux.libc.unshare(_CLONE_NEWNS), "unshare")
        linux.mount("none", Path("/"), flags=_MS_REC | _MS_SLAVE)
        try:
            asyncio.run(test(disk))
        finally:
            mounts.unmount_below(disk.root)

    @functools.wraps(test)
    def run(disk: Disk) -> None:
        with ThreadPoolExecutor(1) as thread:
            thread.submit(in_thread, disk).result()

    return run


def shut_down(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        fcntl.ioctl(descriptor, FS_IOC_SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
    finally:
        os.close(descriptor)


def write_durably(path: Path, data: bytes) -> None:
    with path.open("wb") as file:
        file.write(data)
        file.flush()
        os.fsync(file.fileno())


def fill(path: Path) -> None:
    with path.open("wb", buffering=0) as file:
        size, step = 0, 256 * MIB
        while step >= 4096:
            try:
                os.posix_fallocate(file.fileno(), size, step)
                size += step
            except OSError:
                step //= 2
