"""The build id differs between two builds of one release, and is the same for two installations of one build."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from cloudless import __version__, build


@pytest.fixture
def package(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A package of two modules, one of them behind a link as in a checkout."""
    package, beside = tmp_path / "cloudless", tmp_path / "agent"
    for folder in (package, beside):
        folder.mkdir()
        (folder / "main.py").write_text("pass\n")
    (package / "agent").symlink_to(beside)
    monkeypatch.setattr(build, "_PACKAGE", package)
    build.version.cache_clear()
    yield package
    build.version.cache_clear()


def version() -> str:
    build.version.cache_clear()
    return build.version()


def test_changed_source_line_changes_the_build_id(package: Path) -> None:
    first = version()
    assert re.fullmatch(rf"{re.escape(__version__)}\+[0-9a-f]{{8}}", first)
    assert version() == first
    (package / "agent" / "main.py").write_text("raise SystemExit\n")
    assert version() != first


def test_same_sources_give_the_same_build_id(package: Path) -> None:
    from_files = version()
    lines = sorted(build._lines())
    record = package.parent / f"cloudless-{__version__}.dist-info" / "RECORD"
    record.parent.mkdir()
    others = ["../../bin/cloudlessctl,sha256=x,9", "cloudless/__pycache__/main.pyc,,", "cloudless/py.typed,sha256=y,0"]
    record.write_text("\n".join([*others, *(f"{line},5" for line in reversed(lines))]))
    (package / "main.py").unlink()  # it is not part of the hash
    assert version() == from_files


def test_build_id_falls_back_to_the_release_when_files_are_unreadable(package: Path) -> None:
    (package / "main.py").unlink()
    (package / "main.py").symlink_to("nowhere")
    assert version() == __version__
