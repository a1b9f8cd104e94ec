"""A commit's files stay in their directory, and the hash of a build follows its inputs."""

from __future__ import annotations

import subprocess
from dataclasses import replace
from pathlib import Path

import pytest
from dulwich.objects import Blob, Tree
from dulwich.repo import MemoryRepo

from cloudless.errors import FailedPrecondition
from cloudless.git_follower import build_script, checkout
from cloudless.manifest.local_work import ImageBuild


def tree(repository, *entries):
    """Each entry is a name, a mode, and the content of a file or the id of a tree."""
    made = Tree()
    for name, mode, content in entries:
        if mode != 0o040000:
            repository.object_store.add_object(blob := Blob.from_string(content))
            content = blob.id
        made.add(name, mode, content)
    repository.object_store.add_object(made)
    return made.id


@pytest.mark.parametrize("name", [b"..", b".", b".GIT", b"link/file"])
def test_a_name_that_git_forbids_is_refused(tmp_path, name):
    repository = MemoryRepo()
    top = tree(repository, (b"link", 0o120000, b".."), (name, 0o100644, b"text"))
    with pytest.raises(FailedPrecondition, match="invalid or repeated file name"):
        checkout.write_tree(repository, top, tmp_path / "root")
    assert [each.name for each in tmp_path.iterdir()] == ["root"]


def test_a_small_commit_that_unfolds_into_many_files_is_refused(tmp_path, monkeypatch):
    monkeypatch.setattr(checkout, "ENTRIES_MAX", 50)
    repository = MemoryRepo()
    level = tree(repository, (b"file", 0o100644, b"text"))
    for _ in range(30):
        level = tree(repository, (b"a", 0o040000, level), (b"b", 0o040000, level))
    with pytest.raises(FailedPrecondition, match="more than 50 files"):
        checkout.write_tree(repository, level, tmp_path / "root")


def test_the_hash_of_a_build_changes_only_with_its_inputs(tmp_path):
    (context := tmp_path / "web").mkdir()
    (page := context / "page").write_text("one")
    (secret := tmp_path / "key").write_text("one")
    build = ImageBuild("compose.yaml:3", "web", "web", str(context), options=(f"--secret=id=key,src={secret}",))
    seen = [build_script.input_hash(build, tmp_path, "")]
    (tmp_path / "README").write_text("unrelated")
    assert build_script.input_hash(build, tmp_path, "") == seen[0]
    for change in (lambda: page.write_text("two"), lambda: page.chmod(0o755), lambda: secret.write_text("two")):
        change()
        seen.append(build_script.input_hash(build, tmp_path, ""))
    seen.append(build_script.input_hash(replace(build, args={"A": "1"}), tmp_path, ""))
    assert len(set(seen)) == 5
    for outside in (replace(build, dockerfile="/etc/passwd"), replace(build, options=("--build-context=x=/etc",))):
        with pytest.raises(FailedPrecondition, match="the repository has no"):
            build_script.input_hash(outside, tmp_path, "")


@pytest.mark.parametrize("status", [0, 1])
def test_the_script_passes_text_unchanged_and_marks_only_success(tmp_path: Path, status):
    text = "a 'b' \"$(false)\" `false` \\\n;"
    recorder = f'#!/bin/sh\n[ "$1" = push ] || printf "%s\\0" "$@" >arguments\nexit {status}\n'
    (tmp_path / "buildah").write_text(recorder)
    (tmp_path / "buildah").chmod(0o755)
    build = ImageBuild("compose.yaml:3", text, "web", "/context", dockerfile_inline=text, args={"A": text})
    script = build_script.script({"0a": build}, tmp_path)
    subprocess.run(["sh", "-c", script], env={"PATH": f"{tmp_path}:/usr/bin:/bin"}, check=True)
    assert f"--build-arg=A={text}" in (tmp_path / "arguments").read_text().split("\0")
    assert (tmp_path / "0a.Dockerfile").read_text() == text
    assert (tmp_path / build_script.DONE).exists() == (status == 0)
