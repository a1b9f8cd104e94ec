"""Finds the files that a command names or imports. Every node may have them, and they go along unasked."""

from __future__ import annotations

import itertools
import os
import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, NamedTuple

from cloudless.batch.core.invocation import Invoker
from cloudless.batch.files import imports, paths, trees
from cloudless.batch.items.inputs import Input
from cloudless.errors import InvalidArgument

AHEAD_MAX: Final = 10_000  # of a directory's files; the others come when they are opened
_PATH_CHARS_MAX: Final = 1024
_TOKEN: Final = re.compile(r""">>|>\|?|(?:[^\s'"\\;|&<>()`]|\\.|'[^']*'|"[^"]*")+""")
_QUOTED: Final = re.compile(r"""\\(.)|'([^']*)'|"([^"]*)\"""")
_HOME: Final = re.compile(r"^(~|\$HOME|\$\{HOME\})(?=/)")
_PYTHON: Final = re.compile(r"python[0-9.]*")
_INSTALLED: Final = re.compile(r"(/usr(/local)?|/opt/homebrew)?/s?bin")
_MODULE: Final = re.compile(r"\bpython[0-9.]* (?:-[A-Za-ln-z]+ )*-[A-Za-ln-z]*m (\w+)")


class Word(NamedTuple):
    """Holds a word that may be a path. `is_replaced`: it follows `>`."""

    path: str
    is_replaced: bool = False


@dataclass(slots=True)
class Named:
    """Holds absolute paths. `files` are the real paths of those to send. `places` has all that are named, existing or
    not, and `inputs` the files and directories that an item is about."""

    files: set[str] = field(default_factory=set)
    directories: set[str] = field(default_factory=set)
    places: set[str] = field(default_factory=set)
    inputs: set[str] = field(default_factory=set)

    def take(self, word: Word, is_visible: Callable[[str], bool], *, is_whole: bool = False) -> list[str]:
        """Adds what a word names, and returns its files. Of a directory they are sent only if it `is_whole`."""
        path = os.path.abspath(word.path)
        if not os.path.lexists(path):
            pattern_in = re.sub(r"[^/]*[*?\[].*", "", word.path)
            self.directories.update(
                [os.path.realpath(pattern_in)] if pattern_in != word.path and _is_narrow(pattern_in) else []
            )
            self.places.update([path] if paths.is_outside(path) or paths.is_hidden(path) else [])
            return []
        real, found = os.path.realpath(word.path), []
        if not (is_visible(path) and is_visible(real)):
            return []
        self.places |= {path, real}
        if os.path.isfile(real) and not word.is_replaced and os.access(real, os.R_OK):
            found = [real]
        elif _is_narrow(real):
            self.directories.add(real)
            found = list(itertools.islice(trees.files_below(real, is_visible), AHEAD_MAX)) if is_whole else []
        self.files.update(found)
        return found


def _is_narrow(directory: str) -> bool:
    """Returns whether it is a directory other than those that hold the project or the home, as `.` and `/` do."""
    real = os.path.realpath(directory)
    return os.path.isdir(directory) and not any(place.is_relative_to(real) for place in (Path.cwd(), Path.home()))


NOTHING: Final = Named()


class Command(NamedTuple):
    """Holds a command as nodes run it, its Python script if it has one, and what it names for all items."""

    words: tuple[str, ...]
    script: Path | None
    named: Named


def words_in(command: Sequence[str]) -> Iterator[Word]:
    """Yields what may be paths in a command's words, also inside shell code and after `=` or a short option."""
    for word in command:
        tokens = _TOKEN.findall(word) if re.search(r"[\s<>|;]", word) else []
        unquoted = (_QUOTED.sub(lambda found: found[1] or found[2] or found[3] or "", token) for token in tokens)
        for before, text in (("", word), *itertools.pairwise(("", *unquoted))):
            for part in {text, text.partition("=")[2], text[2:] if re.match(r"-\w", text) else text.removeprefix("@")}:
                if 0 < len(part) <= _PATH_CHARS_MAX and "\0" not in part:
                    yield Word(_HOME.sub(lambda _: str(Path.home()), part), before in (">", ">|"))


def command_of(
    command: Sequence[str],
    values: Sequence[str],
    include: Sequence[str | Path],
    is_visible: Callable[[str], bool],
    *,
    has_image: bool = False,
) -> Command:
    """Looks at a command and the `values` of its variables. Raises InvalidArgument."""
    named, program = Named(), command[0] if has_image else _as_on_nodes(command[0])
    words = [program, *command[1:]]
    is_script = command[1:] and _PYTHON.fullmatch(program) and re.fullmatch(r"[^{]*\.py", command[1])
    if is_script and not (os.path.isfile(command[1]) or command[1].startswith("/")):  # an image may have that one
        raise InvalidArgument(f"the script {command[1]} does not exist", reason="BadCommand", remedy="check its path")
    # Without a slash it is a program on the PATH, which a local file may only happen to be named after.
    is_local = ("/" in program or program.endswith(".py")) and os.path.isfile(program)
    arguments = [*(words if is_local or " " in program else words[1:]), *values]
    files = [Path(word.path) for word in words_in(arguments) if named.take(word, is_visible)]
    script = next(filter(imports.is_python, files), None)
    for file in (path for path in files if path.suffix == ".sh" or (is_local and path == Path(program) != script)):
        _check_line_ends(file)
    if Path(program) in files:
        interpreter = ["python3"] if script == Path(program) else _interpreter_of(program, has_image=has_image)
        words[:1] = [*interpreter, program if "/" in program else f"./{program}"]
    modules = imports.followed(_MODULE.findall(" ".join(words)), Path()).files
    modules |= imports.followed(imports.imports_of(script), script.resolve().parent).files if script else set()
    for module in modules:
        named.take(Word(str(module)), is_visible)
    for path in map(os.path.abspath, include):
        if not os.path.exists(path):
            what = f"--include: {paths.shown(path)} does not exist"
            raise InvalidArgument(what, reason="BadInput", remedy="check its path")
        named.take(Word(path), is_visible, is_whole=True)
        named.directories.update([os.path.realpath(path)] if os.path.isdir(path) else [])
    return Command(tuple(words if os.sep == "/" else map(paths.portable_word, words)), script, named)


def _check_line_ends(script: Path) -> None:
    with script.open("rb") as file:
        line = file.readline(4096)
    if line.endswith(b"\r\n"):
        what = f"{script} has Windows line ends (CRLF), with which no node can run it"
        raise InvalidArgument(what, reason="BadCommand", remedy="save it with LF line ends")


def _as_on_nodes(program: str) -> str:
    """Returns the bare name of an installed program, since a node has it at another path."""
    directory, name = os.path.split(program)
    is_python = _PYTHON.fullmatch(name) and os.path.isfile(program)
    return name if is_python or (_INSTALLED.fullmatch(directory) and " " not in name) else program


def _interpreter_of(script: str, *, has_image: bool) -> list[str]:
    """Returns the words that run a program of the user's. A script from a download may not be executable."""
    with open(script, "rb") as file:
        line = file.readline(256)
    words = line[2:].decode(errors="replace").strip().split(maxsplit=1) if line.startswith(b"#!") else []
    if not words or has_image:
        return [] if os.access(script, os.X_OK) else words or ["sh"]
    return [_as_on_nodes(words[0]), *words[1:]]


class Finder:
    """Finds what only one item names: its inputs, and the paths that the command makes of its values."""

    def __init__(self, invoker: Invoker, command: Command, is_visible: Callable[[str], bool]) -> None:
        self._invoker, self._is_visible = invoker, is_visible
        self._shared = set(words_in(command.words))

    def own(self, item: Input) -> Named:
        named = Named()
        if item.path is not None:
            named.inputs.update(named.take(Word(str(item.path)), lambda _: True, is_whole=os.path.isdir(item.path)))
            named.inputs.add(paths.resolved(str(item.path)))
        for column, value in ((column, value) for row in item.rows for column, value in enumerate(row) if value):
            found = named.take(Word(value), self._is_visible, is_whole=True)
            if not column and (found or os.path.realpath(value) in named.directories):
                named.inputs.update([*found, paths.resolved(value)])
        is_text = not (item.path or item.rows)
        for word in set(words_in(self._invoker.spelled(item.text, item.rows, item.number))) - self._shared:
            # A line of text may come from anywhere, so it hands out no file that the user keeps apart.
            if not (
                is_text
                and word.path == item.text
                and (paths.is_hidden(word.path) or paths.is_outside(os.path.abspath(word.path)))
            ):
                found = named.take(word, self._is_visible)
                named.inputs.update(found if is_text and word.path == item.text else ())
        return NOTHING if named == NOTHING else named
