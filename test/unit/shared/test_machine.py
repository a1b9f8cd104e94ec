"""Whether a directory or an address is on this machine."""

from pathlib import Path

import pytest

from cloudless.machine import is_network_directory, is_own_address

MOUNTS = r"""/dev/sda1 / ext4 rw 0 0
systemd-1 /mnt/my\040nas autofs rw 0 0
nas:/export /mnt/my\040nas nfs4 rw 0 0
/dev/sdb1 /mnt/my\040nas/usb ext4 rw 0 0
"""


@pytest.mark.parametrize(
    ("directory", "remote"),
    [("/srv/backups", False), ("/mnt/my nas/backups", True), ("/mnt/my nas/usb/b", False), ("/mnt/my nas2", False)],
)
def test_the_nearest_mount_decides(tmp_path: Path, directory: str, remote: bool) -> None:
    (table := tmp_path / "mounts").write_text(MOUNTS)
    assert is_network_directory(Path(directory), table) is remote


@pytest.mark.parametrize(("host", "own"), [("127.0.0.1", True), ("", True), ("203.0.113.7", False)])
def test_addresses(host: str, own: bool) -> None:
    assert is_own_address(host) is own
