"""Messages for file errors name the path, the cause and the next step."""

from __future__ import annotations

import errno
import os
from pathlib import Path

import pytest

from cloudless.errors import CloudlessError, DiskFull, FailedPrecondition, InvalidArgument, NotFound
from cloudless.host.file_errors import explained


@pytest.mark.parametrize(
    ("number", "kind", "reason"),
    [
        (errno.EACCES, FailedPrecondition, "FileNotPermitted"),
        (errno.EPERM, FailedPrecondition, "FileNotPermitted"),
        (errno.ENOENT, NotFound, "NoSuchFile"),
        (errno.EISDIR, InvalidArgument, "IsAFolder"),
        (errno.ENOTDIR, InvalidArgument, "NotAFolder"),
        (errno.ENOSPC, DiskFull, "DiskFull"),
        (errno.EDQUOT, DiskFull, "DiskFull"),
        (errno.EROFS, FailedPrecondition, "ReadOnlyFileSystem"),
        (errno.EIO, FailedPrecondition, "FileUnusable"),
    ],
)
def test_each_error_names_the_path_and_a_remedy(number: int, kind: type[CloudlessError], reason: str) -> None:
    for path in ("/some/where", b"/some/where"):
        error = explained(OSError(number, os.strerror(number), path))
        assert (type(error), error and error.reason) == (kind, reason)
        assert error is not None
        assert "/some/where" in error.message
        assert error.remedy


def test_error_without_a_path_is_explained(tmp_path: Path) -> None:
    full = explained(OSError(errno.ENOSPC, os.strerror(errno.ENOSPC)))
    assert full is not None
    assert full.message == "there is no space left to write a file or directory"


def test_network_errors_are_not_treated_as_file_errors() -> None:
    assert explained(ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused")) is None
    assert explained(OSError("no number at all")) is None
