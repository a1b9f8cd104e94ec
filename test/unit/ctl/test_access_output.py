"""`access add` prints a private key, usually into a file."""

import contextlib
from types import SimpleNamespace

import pytest

from cloudless.ctl.commands.access_files import destination
from cloudless.errors import FailedPrecondition

APP = SimpleNamespace(print_lines=lambda lines: print(*lines))


def test_only_its_owner_can_read_the_file(tmp_path):
    path = tmp_path / "laptop.conf"
    with path.open("w") as file, contextlib.redirect_stdout(file):
        path.chmod(0o644)
        destination(APP, "", name="laptop", replace=False)("table", {}, "key")
    assert (path.read_text(), path.stat().st_mode & 0o777) == ("key\n", 0o600)


def test_a_full_disk_says_how_to_get_another_configuration():
    with (
        contextlib.suppress(OSError),  # closing flushes again
        open("/dev/full", "w") as file,
        contextlib.redirect_stdout(file),
        pytest.raises(FailedPrecondition) as raised,
    ):
        destination(APP, "", name="laptop", replace=False)("table", {}, "key")
    assert "--replace" in raised.value.remedy
