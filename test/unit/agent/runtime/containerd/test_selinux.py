"""Labelling and reporting, with a table in place of the kernel's labels. test/hosts/check_selinux.py has the kernel."""

import errno
import os

import pytest

from cloudless.agent.runtime.containerd.oci import selinux
from cloudless.errors import FailedPrecondition


@pytest.fixture
def labels(monkeypatch):
    """By inode."""
    table = {}

    def inode(path, follow_symlinks):
        return os.stat(path, follow_symlinks=follow_symlinks).st_ino

    def write(path, _name, value, *, follow_symlinks=True):
        table[inode(path, follow_symlinks)] = value

    monkeypatch.setattr(os, "setxattr", write)
    monkeypatch.setattr(os, "getxattr", lambda path, _, *, follow_symlinks: table.get(inode(path, follow_symlinks)))
    return table


def test_all_files_of_a_volume_are_labelled_and_no_link_is_followed(tmp_path, labels):
    volume, outside = tmp_path / "volume", tmp_path / "outside"
    for directory in (volume / "a/b", outside):
        directory.mkdir(parents=True)
        (directory / "file").touch()
    for link in (volume / "link", volume / "a/link"):
        link.symlink_to(outside)
    selinux.label_trees([volume], "label")
    inside = ["", "a", "a/b", "a/b/file", "a/link", "link"]
    assert labels == {(volume / name).lstat().st_ino: b"label\0" for name in inside}


def test_a_later_start_walks_only_what_was_moved_in(tmp_path, labels):
    (tmp_path / "old").mkdir()
    selinux.label_trees([tmp_path], "label")
    (tmp_path / "old/inherits").touch()
    (tmp_path / "seed/file").mkdir(parents=True)
    selinux.label_trees([tmp_path], "label")
    assert (tmp_path / "seed/file").stat().st_ino in labels
    assert (tmp_path / "old/inherits").stat().st_ino not in labels


def test_a_file_system_without_labels_is_refused(tmp_path, monkeypatch):
    def refuse(*_arguments, **_options):
        raise OSError(errno.EOPNOTSUPP, "Operation not supported")

    monkeypatch.setattr(os, "setxattr", refuse)
    with pytest.raises(FailedPrecondition, match=r"cannot label .* Operation not supported"):
        selinux.label_trees([tmp_path], "a:b:c:s0")


@pytest.mark.parametrize(
    ("enforce", "label", "available", "detail"),
    [
        ("1", selinux.PROCESS_LABEL, True, "enforcing"),
        ("0", selinux.PROCESS_LABEL, True, "permissive"),
        ("1", "", False, "the policy module cloudless is not loaded"),
        (None, "", False, "the kernel has no SELinux"),
    ],
)
def test_the_feature_has_the_mode(tmp_path, monkeypatch, enforce, label, available, detail):
    monkeypatch.setattr(selinux, "FILE_SYSTEM", tmp_path)
    if enforce is not None:
        (tmp_path / "enforce").write_text(enforce)
    feature, *for_doctor = selinux.features(label)
    assert [each.available for each in for_doctor] == ([] if enforce is None else [available])
    assert (feature.available, feature.detail[: len(detail)]) == (available, detail)
