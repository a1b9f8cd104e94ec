"""Where `bucket cp` writes downloads."""

import os
import stat

import pytest

from cloudless.ctl.commands.bucket import local_files


def save(opening, *, commit=True):
    with opening as target:
        target.file.write(b"new")
        if commit:
            target.commit()


def files(root):
    return {str(path.relative_to(root)): path.read_bytes() for path in root.rglob("*") if path.is_file()}


@pytest.mark.parametrize("key", ["../x", "a/../../x", "/x", "a//x", "./x", "a/", "..", "", "a\0b", "link/x", "n" * 300])
def test_key_cannot_escape_the_target_directory(tmp_path, key):
    (tmp_path / "target").mkdir()
    (tmp_path / "target" / "link").symlink_to(tmp_path / "outside")
    (tmp_path / "outside").mkdir()
    with pytest.raises(OSError, match=r"relative path|symbolic link|too long"):
        save(local_files.below(str(tmp_path / "target"), key))
    assert files(tmp_path) == {}


def test_a_link_in_place_of_the_file_is_replaced_not_followed(tmp_path):
    (tmp_path / "outside").write_bytes(b"old")
    (tmp_path / "target").mkdir()
    (tmp_path / "target" / "x").symlink_to(tmp_path / "outside")
    save(local_files.below(str(tmp_path / "target"), "x"))
    assert files(tmp_path) == {"outside": b"old", "target/x": b"new"}


def test_a_file_changes_only_on_commit_and_keeps_its_mode(tmp_path):
    path = tmp_path / "x"
    path.write_bytes(b"old")
    path.chmod(0o600)
    save(local_files.to_path(str(path)), commit=False)
    assert files(tmp_path) == {"x": b"old"}
    save(local_files.to_path(str(path)))
    assert (files(tmp_path), stat.S_IMODE(path.stat().st_mode)) == ({"x": b"new"}, 0o600)


def test_a_pipe_is_written_not_replaced(tmp_path):
    os.mkfifo(tmp_path / "pipe")
    with open(os.open(tmp_path / "pipe", os.O_RDONLY | os.O_NONBLOCK), "rb") as reader:
        save(local_files.to_path(str(tmp_path / "pipe")))
        assert reader.read() == b"new"
