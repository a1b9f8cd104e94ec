"""Files between a caller and two workers, each with a directory of its own in place of a view."""

import contextlib
import importlib
import os
import shutil
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import distributed
import pytest

from cloudless.batch.core.facts import Entry
from cloudless.dask import caller_files, pieces
from cloudless.dask.caller_files import CallerFiles
from cloudless.dask.scheduler import Scheduler
from cloudless.dask.worker_files import FileWorker


def files_of(root, notes, modules=()):
    return CallerFiles(str(root), is_visible=bool, modules=lambda: modules, shares_data=True, note=notes.append)


@contextlib.asynccontextmanager
async def cluster(directory):
    (root := directory / "caller").mkdir()
    (root / "sub").mkdir()
    (root / "sub/__pycache__").mkdir()
    (root / "old").write_text("old")
    notes, options = [], {"dashboard_address": "127.0.0.1:0"}
    async with contextlib.AsyncExitStack() as stack:
        scheduler = Scheduler(host="127.0.0.1", port=0, dashboard=False, files=files_of(root, notes), **options)
        await stack.enter_async_context(scheduler)
        for name in "ab":
            view = str(shutil.copytree(root, directory / name))
            await stack.enter_async_context(
                FileWorker(scheduler.address, root=view, has_stand_ins=True, name=name, nthreads=1, **options)
            )
        client = await stack.enter_async_context(distributed.Client(scheduler.address, asynchronous=True))

        def shell(worker, script, *_):
            run = lambda *_: subprocess.getoutput(f"cd {directory / worker} && {script}")  # noqa: E731
            return client.submit(run, *_, workers=worker, pure=False)

        yield SimpleNamespace(root=root, shell=shell, notes=notes)


def tree(root):
    return {str(path.relative_to(root)): path.read_text() for path in root.rglob("*") if path.is_file()}


async def test_the_files_of_a_task_are_there_when_it_ends_and_later_tasks_see_all_changes(tmp_path, monkeypatch):
    monkeypatch.setattr(pieces, "BATCH_BYTES", 2)
    async with cluster(tmp_path) as it:
        await it.shell("a", "mkdir -p x/y; echo 1234 >x/y/f; mv old sub/new; ln -s sub/new link; echo >tmp; rm tmp")
        assert tree(it.root) == {"x/y/f": "1234\n", "sub/new": "old", "link": "old"}
        (it.root / "out").mkdir()
        (it.root / "sub/new").write_text("edited")
        assert await it.shell("b", "cat x/y/f link; test -e old || echo 2 >out/g") == "1234\nedited"
        assert await it.shell("b", "cat step", it.shell("a", "cat out/g >step")) == "2"
        shutil.rmtree(it.root / "x")
        assert await it.shell("a", "ls") == "link\nout\nstep\nsub"
        assert (sorted(tree(it.root)), it.notes) == (["link", "out/g", "step", "sub/new"], [])


async def test_of_two_tasks_that_change_one_file_the_later_fails_and_its_version_is_kept(tmp_path):
    async with cluster(tmp_path) as it:
        later = it.shell("b", "touch ../began; until [ -e ../caller/log ]; do sleep 0.01; done; echo b >>log")
        await it.shell("a", "until [ -e ../began ]; do sleep 0.01; done; echo a >>log")
        with pytest.raises(FileExistsError, match="its version is log~b"):
            await later
        assert tree(it.root) == {"log": "a\n", "log~b": "b\n", "old": "old"}


async def test_a_task_that_opens_a_stand_in_fails(tmp_path):
    async with cluster(tmp_path) as it:
        os.truncate(tmp_path / "a/old", 0)
        os.truncate(tmp_path / "a/old", 9)
        with pytest.raises(OSError, match=r"include=\['old'\]"):
            await it.shell("a", "wc -l old")


async def test_a_content_that_the_node_supplies_is_no_change(tmp_path):
    async with cluster(tmp_path) as it:
        before = (it.root / "old").stat().st_ino
        await it.shell("a", f"rm old; cp -p {it.root}/old old")
        assert (it.root / "old").stat().st_ino == before


async def test_compiled_modules_stay_on_their_worker(tmp_path):
    async with cluster(tmp_path) as it:
        await it.shell("a", "echo a >sub/__pycache__/helper.pyc")
        assert tree(it.root) == {"old": "old"}


def fetched(files, worker):
    _, modules = files.begin(worker)
    paths = [os.fsdecode(piece[0]) for batch in iter(lambda: files.get(worker), []) for piece in batch]
    files.end(worker)
    return paths, modules


def test_an_edited_module_goes_to_workers_once_it_is_reloaded(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "edited_module.py").write_text("A = 1")
    files = files_of(tmp_path, [], [("edited_module", module := importlib.import_module("edited_module"))])
    (tmp_path / "edited_module.py").write_text("A = 22")
    assert (files.compare(), fetched(files, "a")) == (False, ([], []))
    importlib.reload(module)
    assert files.compare()
    assert (fetched(files, "a"), fetched(files, "a")) == ((["edited_module.py"], ["edited_module"]), ([], []))
    del sys.modules["edited_module"]


def test_changes_beyond_the_limit_are_named_and_not_fetched(tmp_path, monkeypatch):
    monkeypatch.setattr(caller_files, "SHARED_BYTES_MAX", 4)
    files = files_of(tmp_path, notes := [])
    (tmp_path / "large").write_text("12345")
    (tmp_path / "small").write_text("1")
    files.compare()
    assert (files.has_news(), fetched(files, "a")) == (True, (["small"], []))
    assert "may not find large" in notes[0]


@pytest.mark.parametrize("has_failed", [False, True])
def test_the_result_of_a_worker_adds_files_and_brings_back_none_that_was_sent(tmp_path, has_failed):
    (root := tmp_path / "caller").mkdir()
    Path(source := tmp_path / "source").write_text("1")
    files = files_of(root, [])
    for name in ("kept", "consumed"):
        files.put("a", name, pieces.pieces_of(name, str(source)))
    (root / "consumed").unlink()
    rest = {"kept": "", ".hidden/new": str(source)} | ({"consumed": str(source)} if has_failed else {})
    files.put_rest("a", rest, has_failed=has_failed)
    assert tree(root) == {"kept": "1", ".hidden/new": "1"}


@pytest.mark.parametrize("fits", [True, False])
def test_no_worker_keeps_an_earlier_content_of_a_file_that_it_has_read(tmp_path, monkeypatch, fits):
    monkeypatch.setattr(caller_files, "SHARED_BYTES_MAX", 100 * fits)
    (tmp_path / "project").mkdir()
    (far := tmp_path / "far").write_text("1")
    files, sent = files_of(tmp_path / "project", []), {str(far): Entry(0o100644, 1, far.stat().st_mtime_ns)}
    files.sent = lambda: sent
    far.write_text("22")
    files.compare()
    files.begin("a")
    (piece,) = map(pieces.Piece._make, files.get("a"))
    assert (piece.path, piece.data, bool(piece.mode)) == (b"../far", b"22" * fits, fits)
