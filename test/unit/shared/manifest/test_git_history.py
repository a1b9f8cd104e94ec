"""Which missing files count as deleted, according to the real git."""

import shutil
import subprocess

import pytest

from cloudless.manifest.git_history import deleted_in_git, outside_checkout

COMMIT = "git -c user.name=a -c user.email=a@example.org commit -qm change"
NAMES = ("a b", "sub/only", "untracked")


def run(directory, script):
    subprocess.run(["sh", "-ec", script], cwd=directory, check=True, capture_output=True)


@pytest.fixture
def home(tmp_path):
    (tmp_path / "config/sub").mkdir(parents=True)
    for name in ("a b", "stays", "sub/only"):
        (tmp_path / "config" / name).write_text("1")
    run(tmp_path, f"git init -q; touch compose.yaml; git add -A; {COMMIT}")
    return tmp_path


@pytest.mark.parametrize(
    ("script", "deleted"),
    [
        ("true", ()),
        ("rm 'config/a b'", ("a b",)),
        ("git rm -q 'config/a b'", ("a b",)),
        (f"git rm -q config/sub/only; {COMMIT}", ("sub/only",)),
        (f"git mv 'config/a b' config/c; {COMMIT}", ("a b",)),
        (f"git rm -qr config; {COMMIT}", ("a b", "sub/only")),
        ("rm config/sub/only", ()),  # as if a disk belonged there
        ("rm -r config", ()),
        (f"git rm -q --cached 'config/a b'; {COMMIT}", ()),
        (f"git rm -q 'config/a b'; echo 'a b' >.gitignore; git add -A; {COMMIT}", ()),
        ("git sparse-checkout set --no-cone /config/stays", ()),
        ("rm 'config/a b'; rm -rf .git", ()),
    ],
)
def test_only_a_deletion_by_the_user_counts(home, script, deleted):
    run(home, script)
    assert deleted_in_git(home / "config", NAMES) == set(deleted)


def test_a_clone_knows_nothing_of_a_commit_that_it_lacks(home, tmp_path_factory):
    clone = tmp_path_factory.mktemp("clone")
    run(home, f"git clone -q . {clone}; touch config/new; git add -A; {COMMIT}")
    assert not deleted_in_git(clone / "config", ["new"])


def test_the_files_outside_a_sparse_checkout_are_known(home):
    run(home, "git sparse-checkout set --no-cone /config/stays")
    assert outside_checkout(home / "config") == {"a b", "sub/only"}
    shutil.rmtree(home / ".git")
    assert not outside_checkout(home / "config")
