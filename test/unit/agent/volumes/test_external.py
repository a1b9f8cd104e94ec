"""Directories and shares on a node: real mounts of tmpfs, and the options that the kernel gets for a share."""

import asyncio
import json
import os
import subprocess
import threading
from functools import partial

import pytest

from cloudless.agent.runtime.host_access import HostAccess
from cloudless.agent.volumes import anchors, shares
from cloudless.agent.volumes.disk import filesystems, other_disks
from cloudless.agent.volumes.external import ExternalVolumes
from cloudless.agent.volumes.external_mount import Timing
from cloudless.core.model import AssignedVolume, OwnerTerms
from cloudless.core.storage.volume_locations import VolumeDirectory, VolumeShare
from cloudless.dev import mounts
from cloudless.errors import FailedPrecondition
from cloudless.host import linux
from cloudless.testing.missing import missing
from cloudless.testing.waiting import until

SMB = VolumeShare("smb", "nas", "/films", ("vers=3.0", "noatime", "username=stated"), "login")


class Node:
    def __init__(self, root):
        self.root, self.disk = root, root / "hdd"
        self.disk.mkdir()
        self.mount()
        self.start()

    def mount(self):
        linux.mount("tmpfs", self.disk, "tmpfs", flags=0)

    def start(self):
        self.volumes = ExternalVolumes(self.root / "agent", mounts=self.root / "run", timing=Timing(0.01, 0.01))
        self.volumes.access = HostAccess([self.root / "agent"])
        self.volumes.access.is_dedicated = lambda: True

    def give(self, path=None, *, share=None, read_only=False):
        directory = path and VolumeDirectory(str(path), read_only)
        volume = AssignedVolume("v1", "default", "media", directory=directory, share=share)

        async def assign():
            self.volumes.assign([volume])

        asyncio.run(assign())
        self.volumes.create(volume)

    def until(self, text):
        """Waits for an error with this text; without one, until the volume can be used."""

        def found():
            (stored,) = self.volumes.scan()
            return not stored.opening and (text in stored.error if text else not stored.error) and stored

        return until(found, what=text or "a usable volume")

    def data(self):
        self.until("")
        return self.volumes.open("v1", name="media")


@pytest.fixture
def node(tmp_path):
    if why := filesystems.why_unavailable():
        missing(f"volumes: {why}")
    made = Node(tmp_path.resolve())
    yield made
    made.volumes.unmount_all()
    mounts.unmount_below(tmp_path)


def test_the_files_are_mounted_outside_the_data_directory_and_outlive_the_volume(node):
    node.give(node.disk)
    (node.data() / "film").write_text("film")
    assert os.statvfs(node.data()).f_flag & (os.ST_NOSUID | os.ST_NODEV) == os.ST_NOSUID | os.ST_NODEV
    assert mounts.mounted_below(node.root / "agent") == []
    node.volumes.remove("v1")
    assert (os.listdir(node.disk), node.volumes.scan(), os.listdir(node.root / "run")) == (["film"], [], [])


def test_a_disk_that_is_missing_after_a_reboot_is_not_mistaken_for_its_mount_point(node):
    node.give(node.disk)
    node.data()
    node.volumes.unmount_all()
    linux.detach_mounts(node.disk)
    node.start()
    node.give(node.disk)
    assert node.until(f"is not mounted at {node.disk}").absent
    with pytest.raises(FailedPrecondition, match="is not mounted"):
        node.volumes.open("v1", name="media")
    assert not (node.root / "run/v1/data").exists()
    node.mount()
    assert node.data().is_mount()


def test_a_directory_that_becomes_read_only_stops_its_writers_first(node):
    node.give(node.disk)
    node.data()
    node.volumes._timing = Timing(directory_s=3600)
    node.give(node.disk, read_only=True)
    assert node.until("has become read-only").absent
    assert os.statvfs(node.volumes.open("v1", name="media")).f_flag & os.ST_RDONLY


def test_fstab_tells_of_a_disk_that_is_missing_from_the_start(node, monkeypatch):
    linux.detach_mounts(node.disk)
    (fstab := node.root / "fstab").write_text(f"# comment\nUUID=1 {node.disk}/ ext4 nofail 0 2\nswap none swap\n")
    monkeypatch.setattr(anchors, "FSTAB", fstab)
    node.give(node.disk)
    assert node.until("is not mounted").absent


def test_another_disk_at_the_same_mount_point_is_not_used(node):
    def mount_new_disk(name):
        linux.detach_mounts(node.disk)
        subprocess.run(["mkfs.ext4", "-q", str(node.root / name), "4M"], check=True, capture_output=True)
        subprocess.run(["mount", "-o", "loop", str(node.root / name), str(node.disk)], check=True)

    mount_new_disk("first")
    node.give(node.disk)
    node.data()
    mount_new_disk("second")
    assert node.until("another disk is mounted").absent


def test_a_directory_must_be_what_was_granted(node):
    (node.disk / "link").symlink_to(node.root)
    node.give(node.disk / "link")
    node.until("is a link to")
    node.give(node.root)
    node.until("belongs to the agent")
    node.volumes.access.is_dedicated = bool
    node.volumes.access.terms = partial(OwnerTerms, host_paths=("/srv:ro",))
    node.give(node.disk)
    assert node.until(f"owner set --host-paths /srv:ro,{node.disk}`").absent


def test_a_server_that_hangs_blocks_no_scan_and_stops_no_replica(node, monkeypatch):
    answers = threading.Event()
    monkeypatch.setattr(shares, "mount", lambda _, to, __: answers.wait() and linux.mount("t", to, "tmpfs", flags=0))
    node.volumes._timing = Timing(0.01, 0.01, answer_s=0.05)
    node.give(share=VolumeShare("nfs", "nas", "/films"))
    assert not node.until("nfs://nas/films does not answer").absent
    with pytest.raises(FailedPrecondition, match="does not answer"):
        node.volumes.open("v1", name="media")
    answers.set()
    node.until("")


def test_a_refused_login_is_not_repeated_until_the_account_is_locked(node, monkeypatch):
    logins = []

    def refuse(*arguments):
        logins.append(arguments)
        raise shares.LoginRefused(13, "the server refuses the login")

    monkeypatch.setattr(shares, "mount", refuse)
    node.give(share=VolumeShare("smb", "nas", "/films"))
    node.until("refuses the login")
    for _ in range(3):
        with pytest.raises(FailedPrecondition, match="refuses the login"):
            node.volumes.open("v1", name="media")
    assert len(logins) == 1


@pytest.mark.parametrize(
    ("options", "versions"),
    [((), ["4.2", "4.1", "4.0", "3"]), (("nfsvers=4",), ["4.2", "4.1", "4.0"]), (("vers=3",), ["3"])],
)
def test_nfs_tries_the_versions_that_the_options_leave_open(options, versions):
    attempts = shares.nfs_attempts(VolumeShare("nfs", "nas", "/a", (*options, "soft", "noatime")), "192.0.2.1")
    assert attempts == [f"vers={each},soft,addr=192.0.2.1".encode() for each in versions]


def test_credentials_cannot_add_a_mount_option():
    options = shares.smb_options(SMB, "192.0.2.1", {"username": b"HOME\\me\n", "password": b"a,suid\n"})
    assert options == b"vers=3.0,ip=192.0.2.1,username=me,domain=HOME,password=a,,suid"
    for bad in ({"username": b"me,ip=1", "password": b"hunter2"}, {"password": b",hunter2"}, {"username": b"me"}):
        with pytest.raises(OSError, match="secret login") as refused:
            shares.smb_options(SMB, "192.0.2.1", bad)
        assert "hunter2" not in str(refused.value)


def test_the_records_of_format_1_are_still_read(node):
    anchor = {"point": "/mnt/gone", "fsid": "1f", "uuid": ""}
    record = {"namespace": "default", "name": "media", "epoch": 7, "anchor": anchor, "format": 1}
    record |= {"place": "", "is_writable": False}
    (directory := node.volumes.directory("v1")).mkdir(parents=True)
    (directory / "volume.json").write_text(json.dumps(record))
    node.give("/mnt/gone/media")
    assert node.until("is not mounted at /mnt/gone").epoch == 7
    (directory / "disk.json").write_text(
        json.dumps({"format": 1, "path": "/mnt/gone/cloudless-volumes/v1", "anchor": anchor})
    )
    with pytest.raises(anchors.Absent, match="is not mounted at /mnt/gone"):
        other_disks.require(directory)
