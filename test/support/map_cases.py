"""Generates projects, and commands that change their files, to run under both GNU parallel and `cloudlessctl map`.

The items of a case change different files, and look only at those that none changes, so their order cannot matter.
"""

from __future__ import annotations

import os
import random
import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

_NAMES = ("a.txt", "b c.txt", "in/d.dat", "in/deep/e.tar.old", "in/it's.txt", "é.txt", "$(f).txt", "g")
_DATE_S = 1_782_860_400  # in Berlin, a day later than in UTC
# FILE stands for an item's input, and OWN for text that no other item has.
_READING = (
    "wc -c < FILE",
    "cat FILE settings.ini",
    "tr a-z A-Z < FILE > FILE.OWN.up",
    "cp FILE out/OWN.copy",
    "mkdir -p new/OWN/empty; cat FILE > new/OWN/made",
    ": > out/OWN.empty",
    "echo true > OWN.sh; chmod +x OWN.sh",
    "cp FILE OWN.tmp; mv OWN.tmp out/OWN.moved",
    "echo same > out/common",
    "if [ -x FILE ]; then echo runs; else echo plain; fi",
)
_LOOKING = (
    "for e in .hidden settings.ini absent deep/er/f; do if [ -e $e ]; then echo has $e; fi; done",
    "ls -A deep deep/er; find deep -type f | wc -l",
    "cat .hid$(echo den) deep/*/f",
    "date -r deep/er/f '+%F %H:%M'; stat -c '%s %Y' .hidden",
    "cp -p settings.ini OWN.dated; date -r OWN.dated +%F",
    "realpath settings.ini",
    "realpath deep > OWN.where",
    "sh look.sh",
)
_CHANGING = (
    "echo more >> FILE",
    "sed -i s/line/LINE/ FILE",
    "cp -p FILE OWN.old; tr l L < OWN.old > FILE; touch -r OWN.old FILE; rm OWN.old",
    "chmod +x FILE",
    "chmod -x FILE",
    ": > FILE",
)
_REMOVING = ("rm FILE", "mv FILE FILE.renamed", "mv FILE out/OWN.taken", "gzip FILE; gunzip FILE.gz", "true")
_OUTSIDE = (
    "cp FILE ../beside/OWN.copy",
    "cp FILE ROOT/beside/OWN.absolute",
    "mkdir -p ../fresh; cp FILE ../fresh/OWN",
    "cat ../beside/known.txt",
    "cat ROOT/beside/known.txt",
    "rm -f ../beside/old.txt",
    "cp FILE ../OWN.up",
)
FORMS = ("files", "product", "table", "spread", "pipe", "values", "link", "pairs", "list")


class Case(NamedTuple):
    """`files` are by their paths below the root, in whose directory `project` the command runs. `named` are the files
    before the `--` of `map`, which GNU parallel takes after `:::`."""

    files: Mapping[str, tuple[str, int]]
    flags: Sequence[str]
    script: str
    sources: Sequence[str]
    named: Sequence[str]
    stdin: str
    leaves_project: bool

    def create(self, root: Path) -> Path:
        """Replaces `root` with the files of the case, and returns the project."""
        shutil.rmtree(root, ignore_errors=True)
        (root / "project/out").mkdir(parents=True)
        for name, (text, mode) in self.files.items():
            (path := root / name).parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
            path.chmod(mode)
            os.utime(path, (_DATE_S, _DATE_S))
        return root / "project"


def case_of(seed: int, root: Path) -> Case:
    """Consecutive seeds have different forms, and every fourth uses paths outside the project."""
    chance, form, leaves = random.Random(seed), FORMS[seed % len(FORMS)], seed % 4 == 3
    names = chance.sample(_NAMES, chance.choice((2, 4)))
    files = {
        f"project/{name}": (f"line of {name}\n" * chance.randint(1, 3), chance.choice((0o644, 0o755))) for name in names
    }
    files |= {name: (f"{name}\n", 0o644) for name in ("project/settings.ini", "beside/known.txt", "beside/old.txt")}
    files |= {f"project/{name}": (f"{name}\n", 0o644) for name in (".hidden", "deep/er/f")}
    files["project/look.sh"] = (f"if [ -e {root}/beside/known.txt ]; then echo known; fi\n", 0o644)
    if leaves and chance.random() < 0.5:
        files["beside/far.txt"] = ("line from afar\n", 0o644)
        names[0] = chance.choice(("../beside/far.txt", f"{root}/beside/far.txt"))
    steps = [*chance.sample(_READING, 3), *chance.sample(_LOOKING, 2), *chance.sample(_OUTSIDE, leaves)]
    if form != "product":  # there, several items have one file
        steps += [chance.choice(_CHANGING), chance.choice(_REMOVING)]

    def script(file: str, own: str) -> str:
        return "; ".join(steps).replace("FILE", file).replace("OWN", own).replace("ROOT", str(root))

    keys = [f"k{number}" for number in range(len(names))]
    flags, sources, named, stdin = ["--tag"] * (chance.random() < 0.3), [":::", *names], list[str](), ""
    match form:
        case "files":
            flags, text, sources, named = [], script("{}", "{#}"), [], names
        case "values":
            text = script("{}", "{/.}-{#}")
        case "product":
            text, sources = script("{1}", "{1/}-{2}"), [*sources, ":::", "x", "y z"]
        case "link":
            flags, text, sources = [*flags, "--link"], script("{-1}", "{1}"), [":::", *keys, *sources]
        case "pairs":
            flags, text = [*flags, "-N2"], f"{script('{1}', '{#}a')}; {script('{2}', '{#}b')}"
        case "spread":
            flags, text = [*flags, "-X"], "n=0; for f in {} ; do n=$((n+1)); " + script('"$f"', "{#}-$n") + "; done"
        case "list":
            files["project/inputs.lst"] = ("\n".join(names) + "\n", 0o644)
            text, sources = script("{1}", "{2}"), ["::::", "inputs.lst", ":::+", *keys]
        case "table":
            stdin = "".join(f"{key},{name}\n" for key, name in [("key", "path"), *zip(keys, names, strict=True)])
            flags, text, sources = [*flags, "--colsep", ",", "--header", ":"], script("{path}", "{key}"), []
        case _:
            stdin = "id,value\n" + "".join(f"{number},{chance.random()}\n" for number in range(12))
            flags = ["--pipe", "--header", ":", *chance.choice((["--block", "100"], ["-N5"]))]
            text, sources = "cat > part{#}; " + script("part{#}", "{#}"), []
    return Case(files, flags, text, sources, named, stdin, leaves)


def tree_of(root: Path) -> dict[str, object]:
    """Returns the content and the executable bit of each file, and None for each directory, without the journal."""
    found: dict[str, object] = {}
    for parent, directories, names in os.walk(root):
        directories[:] = [each for each in directories if each != ".cloudless-map"]
        for path in (Path(parent, each) for each in (*directories, *names)):
            content = None if path.is_dir() else (path.read_bytes(), bool(path.stat().st_mode & 0o100))
            found[path.relative_to(root).as_posix()] = content
    return found
