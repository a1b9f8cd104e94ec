"""`access add` prints a private key, usually into a file."""

import contextlib
from types import SimpleNamespace

import pytest

from cloudless.ctl.commands.access import _print_configuration
from cloudless.errors import FailedPrecondition

APP = SimpleNamespace(print_lines=lambda lines: print(*lines))


def test_only_its_owner_can_read_the_file(tmp_path):
    path = tmp_path / "laptop.conf"
    with path.open("w") as file, contextlib.redirect_stdout(file):
        path.chmod(0o644)
        _print_configuration(APP, "table", {}, "key", name="laptop")
    assert (path.read_text(), path.stat().st_mode & 0o777) == ("key\n", 0o600)


def test_a_full_disk_names_the_device_to_revoke():
    with (
        contextlib.suppress(OSError),  # closing flushes again
        open("/dev/full", "w") as file,
        contextlib.redirect_stdout(file),
        pytest.raises(FailedPrecondition) as raised,
    ):
        _print_configuration(APP, "table", {}, "key", name="laptop")
    assert "access revoke laptop" in raised.value.remedy
