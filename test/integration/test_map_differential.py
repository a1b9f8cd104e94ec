"""Generated commands give the same output and files under GNU parallel and `map --merge`, or `map` fails and has
changed nothing wrongly."""

import os
import shlex
import signal
import sys
from pathlib import Path

import pytest

from cloudless.testing.fabric import BOX
from cloudless.testing.gnu_parallel import parallel
from cloudless.testing.map_cases import case_of, tree_of

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("map"), pytest.mark.timeout(600)]

RUNTIMES = {
    "containerd": ("-l", "node=server"),
    "proot": ("-l", "node=phone", "--image", BOX, "--allow-unsandboxed"),
    "process": ("-l", "node=phone"),
    "rootless": ("-l", "node=laptop"),
}
QUICK = [("containerd", range(4)), ("proot", range(4, 8)), ("process", range(8, 12))]
LONG = [
    (runtime, range(start, start + 36))
    for at, runtime in enumerate(RUNTIMES)
    for start in (100 + 72 * at, 136 + 72 * at)
]


@pytest.fixture(autouse=True)
def world(monkeypatch, tmp_path):
    monkeypatch.setenv("TZ", "Europe/Berlin")
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))


def is_equal(pool, runtime, seed, root):
    """Fails unless both are equal, or `map` has failed and each path is as before or as after the loop."""
    case = case_of(seed, root)
    flags = ["-k", "-j2", *case.flags]
    sources = [":::", *case.named] if case.named else case.sources
    theirs = parallel(*flags, case.script, *sources, stdin=case.stdin.encode(), cwd=case.create(root))
    assert theirs.returncode == 0, theirs.stderr
    expected, project = tree_of(root), case.create(root)
    before = tree_of(root)

    arguments = [*case.named, *flags, "--merge", "--overwrite", *RUNTIMES[runtime], "--", case.script, *case.sources]
    process = pool.run("--retries", "0", *arguments, stdin=case.stdin, cwd=project, timeout_s=120)
    found = tree_of(root)
    story = f"seed {seed}: map {shlex.join(arguments)}\n{process.stderr}"
    if process.returncode == 0:
        assert (process.stdout, found) == (theirs.stdout.decode(), expected), story
        return True
    names = {*before, *expected, *found}
    assert not [name for name in names if found.get(name, ()) not in (before.get(name, ()), expected.get(name, ()))], (
        story
    )
    assert "its node cannot" in process.stderr or "could not see" in process.stderr or case.leaves_project, story
    print(story)  # for a runtime that has to pass every case
    return False


@pytest.mark.parametrize(
    ("runtime", "seeds"), [*QUICK, *(pytest.param(*each, marks=pytest.mark.soak) for each in LONG)], ids=str
)
def test_map_leaves_what_gnu_parallel_leaves_or_fails_without_harm(pool, runtime, seeds, tmp_path):
    equal = [is_equal(pool, runtime, seed, Path(tmp_path, str(seed))) for seed in seeds]
    assert sum(equal) >= (len(equal) if runtime in ("containerd", "rootless") else len(equal) / 4)


@pytest.mark.parametrize("interrupt", [signal.SIGKILL, signal.SIGINT], ids=["kill", "ctrl-c"])
def test_an_interrupted_merge_ends_as_the_loop_does_and_can_be_undone(pool, tmp_path, interrupt):
    script, trees = "for f in {}/*; do echo more >>$f; done; mv {}/0 {}.first; seq -f {}%g 30000", []
    for top in ("loop", "pool"):
        for path in (tmp_path / top / directory / str(name) for directory in "abc" for name in range(300)):
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text("line\n")
        trees.append(tree_of(tmp_path / top))
    theirs = parallel("-k", script, ":::", *"abc", cwd=tmp_path / "loop")
    assert theirs.returncode == 0
    printed = theirs.stdout.decode()
    assert len(printed) > 2**17  # more than a pipe holds, so the batch cannot end before the signal
    arguments, project = (*"abc", "-k", "--merge", *RUNTIMES["containerd"], "--", script), tmp_path / "pool"
    with pool.start(*arguments, cwd=project) as process:
        while process.poll() is None and all((project / each / "1").read_text() == "line\n" for each in "abc"):
            pass
        process.send_signal(interrupt)
        process.communicate()
    assert process.returncode
    assert pool.map(*arguments, cwd=project)[0] == printed
    assert tree_of(project) == tree_of(tmp_path / "loop")
    pool.map("--undo", cwd=project)
    assert tree_of(project) == trees[1]


@pytest.mark.parametrize("runtime", ["containerd", "process"])
def test_dates_of_directories_and_links_come_back_and_a_listing_decides_a_repeat(pool, tmp_path, runtime):
    (project := tmp_path / "project/parts").mkdir(parents=True)
    script = "ls parts >{}.seen; mkdir {}; ln -s x {}/link; touch -h -d @1000 {}/link {}"
    arguments, options = ("--merge", *RUNTIMES[runtime], "--", script), {"stdin": "a\n", "cwd": project.parent}
    pool.map(*arguments, **options)
    assert [(project.parent / name).lstat().st_mtime for name in ("a", "a/link")] == [1000, 1000]
    assert "1 had a result already" in pool.map(*arguments, **options)[1]
    (project / "new").touch()
    assert "--overwrite" in pool.run(*arguments, **options).stderr


def test_a_detached_item_runs_again_if_a_file_that_it_read_has_changed(pool, tmp_path):
    (project := tmp_path / "project").mkdir()
    (project / "job.sh").write_text("cat conf >$1.out")
    (project / "conf").write_text("old")
    arguments, options = ("--merge", *RUNTIMES["containerd"], "--", "sh", "job.sh"), {"stdin": "a\n", "cwd": project}
    pool.map("--detach", *arguments, **options)
    (project / "conf").write_text("new")
    pool.map(*arguments, stdin="a\nb\n", cwd=project)
    assert [(project / f"{name}.out").read_text() for name in "ab"] == ["new", "new"]


def test_a_deleted_result_is_made_again_also_after_it_has_replaced_another(pool, tmp_path):
    (project := tmp_path / "project").mkdir()
    arguments = "a", "--merge", "--overwrite", *RUNTIMES["containerd"], "--", "cp {} copy"
    for content in ("first", "second"):
        (project / "a").write_text(content)
        pool.map(*arguments, cwd=project)
    (project / "copy").unlink()
    pool.map(*arguments, cwd=project)
    assert (project / "copy").read_text() == "second"


@pytest.mark.parametrize(
    "script",
    [
        "mkdir -p out; [ -e out/done ] || echo first >out/{}.first; [ {} != a ] || : >out/done",
        pytest.param("if [ ! -d out ]; then echo created; mkdir out; fi; echo >out/{}", marks=pytest.mark.soak),
        pytest.param("python count.py {}", marks=pytest.mark.soak),
    ],
    ids=["test", "directory", "script"],
)
def test_items_that_depend_on_each_other_unseen_end_as_the_loop_does_or_not_at_all(pool, tmp_path, script):
    for top in ("loop", "pool"):
        (tmp_path / top).mkdir()
        (tmp_path / top / "count.py").write_text("import os, sys; open(sys.argv[1], 'w').write(str(len(os.listdir())))")
    printed = parallel("-j1", script.replace("python", sys.executable), ":::", *"ab", cwd=tmp_path / "loop").stdout
    arguments, project = ("-k", "--merge", *RUNTIMES["containerd"], "--", script, ":::", *"ab"), tmp_path / "pool"
    assert "map --undo" in pool.map(*arguments, cwd=project, status=1)[1]
    pool.map("--undo", cwd=project)
    assert pool.map(*arguments, cwd=project)[0] == printed.decode()
    assert tree_of(project) == tree_of(tmp_path / "loop")


def test_items_may_make_the_same_directory_and_record_their_time_and_place(pool, tmp_path):
    (project := tmp_path / "project").mkdir()
    script = "mkdir -p out; date; hostname >out/{}.host; echo $$ >out/{}.pid; od -N8 /dev/urandom >out/{}"
    pool.map("--merge", *RUNTIMES["containerd"], "--", script, ":::", *"abc", cwd=project)
    assert len(list(project.glob("out/*"))) == 9


@pytest.mark.parametrize("runtime", ["containerd", "process"])
def test_a_file_that_an_item_writes_as_it_was_is_among_its_results(pool, tmp_path, runtime):
    (project := tmp_path / "project").mkdir()
    (project / "small").write_text("same\n")
    os.utime(project / "small", (1000, 1000))
    script = "cat small >/dev/null; echo same >small # {}"
    pool.map("--results", "out", *RUNTIMES[runtime], "--", script, stdin="a\n", cwd=project)
    assert [path.read_text() for path in project.glob("out/*/small")] == ["same\n"]
