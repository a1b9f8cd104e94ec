"""Without openat2, the copier resolves every path as the kernel's RESOLVE_IN_ROOT does."""

import itertools
import os
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest

from cloudless.agent import copier
from cloudless.host.files import opened

_NO_SYMLINKS = 0x04


def outcome(attempt: Callable[[], int]) -> tuple[str, int | None]:
    try:
        descriptor = attempt()
    except OSError as error:
        return "error", error.errno
    try:
        return "inode", os.fstat(descriptor).st_ino
    finally:
        os.close(descriptor)


@pytest.mark.parametrize("follow", [True, False])
@pytest.mark.parametrize("flags", [os.O_RDONLY, os.O_RDONLY | os.O_DIRECTORY])
def test_it_agrees_with_the_kernel(tmp_path: Path, follow: bool, flags: int) -> None:
    (tmp_path / "root/dir").mkdir(parents=True)
    for name in ("file", "root/file", "root/dir/file"):
        (tmp_path / name).touch()
    links = {"up": "../..", "top": "/", "out": str(tmp_path / "file"), "loop": "loop", "in": "/dir/file"}
    for place, (name, target) in itertools.product(("root", "root/dir"), links.items()):
        (tmp_path / place / name).symlink_to(target)
    descriptors = len(os.listdir("/proc/self/fd"))
    with opened(tmp_path / "root", os.O_PATH) as root:
        for names in itertools.product(("dir", "file", "..", ".", "", "none", *links), repeat=3):
            path = "/".join(names)
            expected = outcome(partial(copier.resolve, root, path, flags, 0 if follow else _NO_SYMLINKS))
            assert outcome(partial(copier.resolve_by_steps, root, path, flags, follow=follow)) == expected, path
    assert len(os.listdir("/proc/self/fd")) == descriptors
