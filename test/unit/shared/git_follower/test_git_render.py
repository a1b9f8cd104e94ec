"""The files that reach a service from a repository, through the follower and from a local clone."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from cloudless.api.v1 import app_follower_pb2 as pb
from cloudless.console.projects import app_source
from cloudless.errors import FailedPrecondition
from cloudless.git_follower.render import render
from cloudless.manifest import Parsed, Source, parse
from cloudless.manifest.workstation import Workstation

VARIABLES = b"KEY=private\n"
POINTER = f"version https://git-lfs.github.com/spec/v1\noid sha256:{1:064}\nsize 48213\n"
WORK = pb.GitWork(namespace="default", app="site", project="site")


def write(root: Path, service: dict[str, Any], files: dict[str, str], **sections: Any) -> None:
    project = json.dumps({"services": {"web": {"image": "web:1", **service}}, **sections})
    for name, text in {"compose.yaml": project, **files}.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text, newline="")


def local(root: Path) -> Parsed:
    source = Source("compose.yaml", (root / "compose.yaml").read_bytes())
    return parse([source], namespace="default", workstation=Workstation(root))


def uploaded(parsed: Any, *kinds: str) -> str:
    chosen = [each for each in parsed.others if each.kind.name in (kinds or ("Secret", "ConfigMap"))]
    return str([dict(each.data if each.kind.name == "Secret" else each.spec.data) for each in chosen])


@pytest.mark.parametrize("mount", [".:/site:ro", ".:/site"])
@pytest.mark.parametrize("files", [{}, {".env": "PUBLIC=committed"}])
def test_the_variables_are_in_no_mounted_directory(tmp_path: Path, mount: str, files: dict[str, str]) -> None:
    write(tmp_path, {"volumes": [mount], "env_file": "link", "environment": {"A": "${KEY}"}}, files)
    (tmp_path / "link").symlink_to(".env")
    parsed, source = render(WORK, tmp_path, VARIABLES, lambda _: {})
    assert ("private" in uploaded(parsed), "committed" in uploaded(parsed)) == (False, bool(files))
    assert [each.name for each in parsed.manifests[0].spec.containers[0].env if each.value == "private"] == ["KEY", "A"]

    del source.files["link"]
    edited = app_source.opened(app_source.Revision(source=source), {})
    assert [path.name for path, _ in edited.files_below(edited.directory)] == ["compose.yaml"]


def test_a_service_that_mounts_the_file_itself_gets_the_variables(tmp_path: Path) -> None:
    write(tmp_path, {"volumes": ["./.env:/app/.env:ro"]}, {})
    assert "KEY=private" in uploaded(render(WORK, tmp_path, VARIABLES, lambda _: {})[0], "Secret")


def test_private_files_of_a_local_directory_are_named_and_hidden_from_viewers(tmp_path: Path) -> None:
    files = dict.fromkeys((".env", "vars", "db.txt", ".git/HEAD", ".git/config"), "KEY=private")
    service = {"volumes": [".:/site:ro"], "env_file": "vars", "secrets": ["db"]}
    write(tmp_path, service, files, secrets={"db": {"file": "db.txt"}})
    parsed = local(tmp_path)
    assert "private" not in uploaded(parsed, "ConfigMap")
    assert "/site includes .env, db.txt, vars, .git, which may hold secrets" in [w.message for w in parsed.warnings]


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
@pytest.mark.parametrize(
    ("service", "named", "is_refused"),
    [
        ({"volumes": ["./site:/s:ro"]}, ["LFS", "submodule"], True),
        ({"volumes": ["./site:/s"]}, ["LFS", "submodule"], True),
        ({"volumes": ["./site/logo.png:/logo.png:ro"]}, ["LFS"], True),
        ({"volumes": ["./site/my theme/css:/s:ro"]}, ["submodule"], True),
        ({"configs": ["logo"]}, ["LFS"], True),
        ({"volumes": [".:/s:ro"]}, ["LFS", "submodule"], False),
        ({"build": "site"}, ["LFS", "submodule"], False),
        ({"volumes": ["./docs:/s:ro"]}, [], False),
    ],
)
def test_unfetched_content_is_reported(
    tmp_path: Path, service: Any, named: Any, is_refused: bool, newline: str
) -> None:
    modules = '[submodule "a"]\n\tpath = "site/my theme"\n[submodule "b"]\n\tpath = docs\n'
    files = {"site/logo.png": POINTER, ".gitmodules": modules, "docs/lfs.md": f"A pointer:\n{POINTER}"}
    files = {name: text.replace("\n", newline) for name, text in files.items()}
    write(tmp_path, service, files, configs={"logo": {"file": "site/logo.png"}})
    (tmp_path / "site/my theme").mkdir()
    parsed = local(tmp_path)
    said = " ".join(each.message for each in parsed.problems or parsed.warnings)
    assert ([word for word in ("LFS", "submodule") if word in said], bool(parsed.problems)) == (named, is_refused)


def test_a_submodule_that_only_the_commit_lists_is_reported(tmp_path: Path) -> None:
    write(tmp_path, {"volumes": ["./theme:/s:ro"]}, {})
    (tmp_path / "theme").mkdir()
    with pytest.raises(FailedPrecondition, match="submodule theme"):
        render(WORK, tmp_path, b"", lambda _: {}, (tmp_path / "theme",))


def test_a_data_directory_may_have_a_placeholder_in_the_repository(tmp_path: Path) -> None:
    write(tmp_path, {"volumes": ["./uploads:/u"], "x-cloudless": {"data": ["/u"]}}, {"uploads/.gitkeep": ""})
    assert uploaded(render(WORK, tmp_path, b"", lambda _: {})[0]) == "[]"
    (tmp_path / "uploads/scan.pdf").touch()
    with pytest.raises(FailedPrecondition, match="listed as data"):
        render(WORK, tmp_path, b"", lambda _: {})
