"""Generated commands give the same output and files under GNU parallel and `map --merge`, or `map` says otherwise."""

import shlex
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


def is_equal(pool, runtime, seed, root):
    """Fails unless both are equal, or the case leaves the project and `map` names a path there."""
    case = case_of(seed, root)
    flags = ["-k", "-j2", *case.flags]
    sources = [":::", *case.named] if case.named else case.sources
    theirs = parallel(*flags, case.script, *sources, stdin=case.stdin.encode(), cwd=case.create(root))
    assert theirs.returncode == 0, theirs.stderr
    expected = tree_of(root)

    arguments = [*case.named, *flags, "--merge", "--overwrite", *RUNTIMES[runtime], "--", case.script, *case.sources]
    process = pool.run("--retries", "0", *arguments, stdin=case.stdin, cwd=case.create(root), timeout_s=120)
    out, said = process.stdout, process.stderr
    found = tree_of(root)
    differing = sorted(name for name in {*expected, *found} if expected.get(name, ()) != found.get(name, ()))
    if (process.returncode, out, differing) == (0, theirs.stdout.decode(), []):
        return True
    story = f"seed {seed}: map {shlex.join(arguments)}\n{said}\ndiffering: {differing}\n{out!r}\n{theirs.stdout!r}"
    assert case.leaves_project, story
    complaints = [line for line in said.splitlines() if process.returncode or line.startswith("warning:")]
    assert any(place in line for line in complaints for place in ("../", str(root))), story
    return False


@pytest.mark.parametrize(
    ("runtime", "seeds"), [*QUICK, *(pytest.param(*each, marks=pytest.mark.soak) for each in LONG)], ids=str
)
def test_map_leaves_what_gnu_parallel_leaves_or_names_the_difference(pool, runtime, seeds, tmp_path):
    equal = [is_equal(pool, runtime, seed, Path(tmp_path, str(seed))) for seed in seeds]
    assert sum(equal) >= len(equal) * 3 / 4
