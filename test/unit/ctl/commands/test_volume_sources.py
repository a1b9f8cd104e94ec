"""The sources of `volume import`. In the place of sudo is a script that runs the real tar."""

from __future__ import annotations

import bz2
import gzip
import io
import lzma
import os
import sys
import tarfile
from pathlib import Path
from typing import Any

import pytest

from cloudless.archive import segments
from cloudless.ctl.app import App
from cloudless.ctl.commands.volume import sources
from cloudless.errors import CloudlessError


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


@pytest.fixture
def locked(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A directory that counts as unreadable, also for root."""
    (tmp_path / "pg").mkdir(mode=0o700)
    (tmp_path / "pg/rows").write_text("rows")
    listdir = os.listdir

    def denied(path: Any) -> list[str]:
        if str(path).endswith("/pg"):
            raise PermissionError(13, "Permission denied", path)
        return listdir(path)

    monkeypatch.setattr(os, "listdir", denied)
    return tmp_path / "pg"


def with_sudo(home: Path, script: str = 'exec "$@"') -> App:
    (home / "sudo").write_text(f"#!/bin/sh\n{script}\n")
    (home / "sudo").chmod(0o755)
    return App(environment={**os.environ, "PATH": f"{home}:{os.environ['PATH']}"})


def modes(source: sources.Source) -> dict[str, int]:
    (segment,) = segments.cut(source.pieces(), strip=source.strip, left_out=pytest.fail)
    with tarfile.open(fileobj=io.BytesIO(segment.data)) as archive:
        return {each.name: each.mode for each in archive}


def test_an_unreadable_directory_needs_a_flag_or_an_answer(locked: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    app = with_sudo(locked.parent)
    wanted = {".": 0o700, "rows": (locked / "rows").stat().st_mode & 0o777}
    assert modes(sources.local(app, locked, read_with="sudo")) == wanted
    monkeypatch.setattr(sys, "stderr", Terminal())
    for typed in (io.StringIO("sudo\n"), Terminal("n\n"), Terminal("")):
        monkeypatch.setattr(sys, "stdin", typed)
        with pytest.raises(CloudlessError, match="Permission denied") as refused:
            sources.local(app, locked)
        assert "--read-with docker, or --read-with sudo" in refused.value.remedy
    monkeypatch.setattr(sys, "stdin", Terminal("what?\ns\n"))
    assert modes(sources.local(app, locked)) == wanted


def test_a_whole_archive_from_a_reader_that_failed_is_not_imported(locked: Path) -> None:
    app = with_sudo(locked.parent, '"$@"; echo "tar: rows: file changed as we read it" >&2; exit 1')
    with pytest.raises(CloudlessError, match="status 1: tar: rows: file changed"):
        modes(sources.local(app, locked, read_with="sudo"))


@pytest.mark.parametrize("compress", [bytes, gzip.compress, bz2.compress, lzma.compress])
def test_an_archive_is_recognised_by_its_content(tmp_path: Path, compress: Any) -> None:
    with tarfile.open(fileobj=(plain := io.BytesIO()), mode="w") as archive:
        archive.addfile(tarfile.TarInfo("top/rows"))
    (tmp_path / "backup").write_bytes(compress(plain.getvalue()))
    assert modes(sources.named(App(), str(tmp_path / "backup"), read_with="", strip=1)) == {"rows": 0o644}


def test_an_engine_that_refuses_the_user_is_asked_through_sudo_only_on_request(tmp_path: Path) -> None:
    script = '#!/bin/sh\n[ -n "$ROOT" ] && echo rows && exit\necho "connect: permission denied" >&2; exit 1\n'
    (tmp_path / "docker").write_text(script)
    (tmp_path / "docker").chmod(0o755)
    app = with_sudo(tmp_path, 'ROOT=1 exec "$@"')
    assert sources.named(app, "docker:rows", read_with="sudo", strip=0).name == "docker:rows"
    with pytest.raises(CloudlessError, match="you may not use Docker"):
        sources.named(app, "docker:rows", read_with="", strip=0)
