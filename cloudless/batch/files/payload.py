"""Chooses the files that all items get: those that the command or its scripts name, and the modules that they import.

No other content leaves this machine. The rest of the working directory goes as stand-ins, so that an item finds what
exists, and fails with the name of a file that it needs.
"""

from __future__ import annotations

import fnmatch
import hashlib
import itertools
import os
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from cloudless.batch.files import mentions, paths, trees
from cloudless.batch.files.mentions import Mention
from cloudless.batch.items.inputs import relative_path
from cloudless.batch.model import MapOptions
from cloudless.batch.state import STATE
from cloudless.errors import InvalidArgument
from cloudless.wording import listed

FILES_MAX: Final = 10_000
BYTES_MAX: Final = 16 * 2**30
# A node checks each stand-in and directory after every item, so only this many go along.
LISTED_MAX: Final = 1000
_LISTED_DEEPER_MAX: Final = 200  # below the working directory's own entries, and those of named directories
_GUESSED_FILES_MAX: Final = 2000  # of a directory that goes along without --include
_GUESSED_BYTES_MAX: Final = 4 * 2**30
_PYTHON: Final = re.compile(r"python[0-9.]*")
_OF_EVERY_SHELL: Final = re.compile(r"_|HOME|PATH|(OLD)?PWD|TMPDIR|SHELL|SHLVL|TERM|LANG|(LC|XDG|CLOUDLESS)_\w+")
_MODULE: Final = re.compile(r"\bpython[0-9.]* (?:-[A-Za-ln-z]+ )*-[A-Za-ln-z]*m (\w+)")


@dataclass(slots=True)
class Payload:
    """Holds the command and files that all items get. `command` and `env` have the paths as items see them."""

    command: tuple[str, ...]
    env: dict[str, str]
    tree: trees.Tree = field(default_factory=trees.Tree)
    script: Path | None = None  # the Python script, if there is one
    named: set[str] = field(default_factory=set)  # the absolute form of each path that is named, existing or not
    left_out: list[str] = field(default_factory=list)  # hidden files and directories that are named
    stated: set[str] = field(default_factory=set)  # the files that are named, imported or included, which 0.3 sent
    script_appends: bool = False  # a script may append to a file
    absolute_path: str = ""  # a path of this machine that stands in a script, where it cannot be mapped
    warnings: list[str] = field(default_factory=list)
    unlisted: str = ""  # the directory at which the stand-ins end, if there are too many

    def identity(self, digest_of: Callable[[str], str], *, as_0_3: bool = False) -> tuple[list[str], str]:
        """Returns the command and a digest of the files, in the form in which journals of results have them."""
        names = {
            path: relative_path(os.path.relpath(path)) for path in (self.stated if as_0_3 else self.tree.files.values())
        }
        whole = hashlib.sha256()
        for name, path in sorted((name, path) for path, name in names.items()):
            whole.update(f"{name}\0{digest_of(path)}\0".encode(errors="surrogateescape"))
        words = list(self.command)
        for index, word in enumerate(words):
            flag, _, value = word.partition("=") if word.startswith("-") else ("", "", word)
            if os.path.abspath(local := paths.unmapped(value)) in names:
                name, is_program = relative_path(local), index == 0 or (index == 1 and value[:2] == "./")
                words[index] = f"{flag}={name}" if flag else f"./{name}" if is_program or name[0] == "-" else name
        return words, whole.hexdigest()


def payload_of(
    command: Sequence[str],
    options: MapOptions,
    *,
    inputs: Collection[str] = (),
    is_visible: Callable[[str], bool] = lambda _: True,
) -> Payload:
    """Selects the files that all items get, and maps the command's paths. `inputs` has the absolute paths of the items'
    own files. A path that is not visible counts as absent. Raises InvalidArgument."""
    has_image = bool(options.image)
    words = [
        paths.with_mapped_paths(word, before=" ".join(command[:index]), has_image=has_image)
        for index, word in enumerate(command)
    ]
    if command[1:] and _PYTHON.fullmatch(command[0]) and command[1].endswith(".py") and "{" not in command[1]:
        if Path(words[1]).is_absolute() and os.path.isfile(words[1]) and not paths.unmapped(words[1]):
            words[1] = paths.mapped(words[1])
        if (local := paths.unmapped(words[1])) and not os.path.isfile(local):
            what = f"the script {command[1]} does not exist"
            raise InvalidArgument(what, reason="BadCommand", remedy="check its path")
    env = {name: paths.with_mapped_paths(value, has_image=has_image) for name, value in options.env.items()}
    selection = _Selection(Payload(tuple(words), env), inputs, is_visible)
    selection.take_command()
    selection.take_included(options.include)
    selection.list_the_rest()
    payload = selection.payload
    if payload.absolute_path:
        payload.warnings.append(f"a script names {payload.absolute_path}, which nodes lack; pass it as an argument")
    unset = selection.variables & os.environ.keys() - env.keys()
    if names := sorted(name for name in unset if not _OF_EVERY_SHELL.fullmatch(name)):
        payload.warnings.append(f'items lack your variables {listed(names)}; pass one as -e {names[0]}="${names[0]}"')
    if options.merge:
        payload.tree = payload.tree.with_links()
        payload.named |= paths.behind_links(payload.named, payload.tree.links)
    return payload


class _Selection:
    def __init__(self, payload: Payload, inputs: Collection[str], is_visible: Callable[[str], bool]) -> None:
        self.payload, self._tree, self._inputs, self._is_visible = payload, payload.tree, inputs, is_visible
        self.variables: set[str] = set()  # those that the command and its scripts read
        self._destinations: set[str] = set()
        self._scanned: set[str] = set()
        self._to_list: list[str] = []
        self._projects: list[Path] = []  # the directories in which a script's word is enough to send a file

    def take_command(self) -> None:
        """Adds the files that the command names, with their scripts' files, and gives a local script its
        interpreter."""
        payload, words = self.payload, list(self.payload.command)
        program = paths.unmapped(words[0]) if words else ""
        # Without a slash it is a program on the PATH, which a local file may only happen to be named after.
        is_local = os.path.isfile(program) and ("/" in words[0] or program.endswith(".py"))
        arguments = [words[0] if is_local or " " in words[0] else "", *words[1:]] if words else []
        found = list(mentions.in_command([*arguments, *(f"{name}={value}" for name, value in payload.env.items())]))
        files = [mention.path for mention in found if not mention.is_written and os.path.isfile(mention.path)]
        files = [file for file in files if file.endswith(".py") or not paths.is_hidden(file) or file == program]
        scripts = [Path(file) for file in files if self._is_visible(os.path.abspath(file))]
        scripts = [script for script in scripts if mentions.is_script(script)]
        payload.script = next(filter(mentions.is_python, scripts), None)
        self._read_code(" ".join(words))
        for script in scripts:
            self._tree.add(str(script))
        for mention in found:
            self._take(mention, takes_directory=bool(scripts) or "/" in mention.path)
        if is_local:
            self._tree.add(program)
            words[0] = words[0] if "/" in words[0] else f"./{words[0]}"
            if payload.script == Path(program):
                words.insert(0, "python3")  # its first line names an interpreter of this machine
            else:
                _check_line_ends(Path(program))
                # A script from a download lacks the permission, and still runs.
                words[:0] = _interpreter_of(Path(program)) if not os.access(program, os.X_OK) else ()
        payload.command = tuple(words)
        for script in (path for path in scripts if path.suffix == ".sh"):
            _check_line_ends(script)
        modules = _imported(set(_MODULE.findall(" ".join(words))), Path())
        homes = (Path.cwd(), *(script.absolute().parent for script in scripts))
        self._projects = [
            home for home in map(Path, map(os.path.abspath, homes)) if not Path.home().is_relative_to(home)
        ]
        imported = _imported(mentions.imports_of(payload.script), payload.script.parent) if payload.script else ()
        self._take_scripts([*scripts, *modules])
        payload.stated = {os.path.abspath(str(file)) for file in (*files, *modules, *imported)}
        payload.stated &= set(self._tree.files.values())

    def _take_scripts(self, scripts: Iterable[Path]) -> None:
        """Adds the scripts, and recursively the modules that they import and the files that they name."""
        todo = list(scripts)
        while todo and len(self._tree.files) <= FILES_MAX:
            if (path := os.path.abspath(script := todo.pop())) in self._scanned:
                continue
            self._scanned.add(path)
            self._tree.add(path)
            if not mentions.is_script(script):
                continue
            self._read_code(code := mentions.text_of(script))
            self.payload.script_appends |= mentions.appends(code)
            own = "|".join(re.escape(str(home)) for home in (Path.cwd(), Path.home()) if len(home.parts) > 2)
            if own and (found := re.search(rf"""(?m)^[^#\n]*?(({own})\b[^\s'";]*)""", code)):
                self.payload.absolute_path = found[1][:200]
            if mentions.is_python(script):
                todo += (module for module in _imported(mentions.imports_of(script), script.parent))
            for mention in set(mentions.in_script(script)):
                if self._take(mention, takes_directory=True, is_guess=True):
                    todo.append(Path(mention.path))

    def _read_code(self, code: str) -> None:
        """Records the copy destinations and environment variables that the code names."""
        self._destinations.update(map(os.path.abspath, mentions.destinations(code)))
        self.variables |= mentions.variables(code)

    def _take(self, mention: Mention, *, takes_directory: bool, is_guess: bool = False) -> bool:
        """Adds a mentioned path as a file, directory or stand-in, and returns whether it is a file that is sent.
        `is_guess` means that only a script names it."""
        path = os.path.abspath(mention.path)
        if not is_guess or mention.path.startswith(("../", f"{Path.home()}/")):
            self.payload.named.add(path)
        if "*." in mention.path and len(fnmatch.filter(itertools.islice(self._inputs, 1000), path)) > 1:
            what = f"for an item, {mention.path} matches only its own inputs; -N gives it several"
            if what not in self.payload.warnings:
                self.payload.warnings.append(what)
        if not self._is_visible(path) or Path.cwd().is_relative_to(path):
            return False
        # A script may name any of the user's files in a branch that never runs.
        is_foreign = is_guess and not any(Path(path).is_relative_to(project) for project in self._projects)
        if not os.path.exists(path):
            above = next(parent for parent in Path(path).parents if os.path.isdir(parent) or parent == parent.parent)
            if not paths.is_hidden(above) and self._is_visible(str(above)) and above != Path.cwd():
                self._tree.directories.add(str(above))
        elif paths.is_hidden(path) or ((is_guess or mention.is_match) and trees.is_credential(path)):
            self.payload.left_out.append(mention.path)
            self._stand_in(path)
        elif os.path.isdir(path):
            self._tree.directories.add(path)
            is_output = mention.is_output or path in self._destinations
            if not (takes_directory and not is_foreign and not is_output and self._take_directory(path)):
                self.payload.left_out.append(mention.path)
                self._to_list.append(path)
        elif mention.is_written or is_foreign or not os.access(path, os.R_OK):
            self._stand_in(path)
        elif os.path.isfile(path):
            self._tree.add(path)
            return True
        return False

    def _stand_in(self, path: str) -> None:
        """Adds a regular file to the tree as a stand-in, without its content."""
        if os.path.isfile(path):
            self._tree.stand_ins.add(path)

    def _take_directory(self, path: str) -> bool:
        """Adds a directory's files if it looks like data (not large, and without inputs). Returns whether it did."""
        if Path.home().is_relative_to(path) or len(Path(path).parts) < 3:
            return False
        entries = list(itertools.islice(trees.walk([path], self._is_visible), _GUESSED_FILES_MAX + 1))
        if len(entries) > _GUESSED_FILES_MAX or any(entry.path in self._inputs for entry in entries):
            return False
        if sum(entry.stat().st_size for entry in entries) > _GUESSED_BYTES_MAX:
            return False
        self._tree.add_contents(entries)
        return True

    def take_included(self, include: Sequence[str | Path]) -> None:
        """Adds the paths of --include. Raises InvalidArgument if one is missing or the payload is too large."""
        for included in map(os.path.abspath, include):
            if not os.path.exists(included):
                what = f"--include: {paths.shown(included)} does not exist"
                raise InvalidArgument(what, reason="BadInput", remedy="check its path")
            self.payload.named.add(included)
            if os.path.isdir(included):
                self._tree.directories.add(included)
                self._tree.add_listed(itertools.islice(trees.walk([included], self._is_visible), 2 * FILES_MAX + 1))
            else:
                self._tree.add(included)
        named = set(map(os.path.abspath, include))
        below = [path for path in self._tree.files.values() if not named.isdisjoint(map(str, Path(path).parents))]
        self.payload.stated.update(below, filter(os.path.isfile, named))
        if keys := sorted(map(paths.shown, filter(trees.is_credential, below))):
            what = f"--include sends what may be credentials, which every node can read: {listed(keys)}"
            self.payload.warnings.append(f"{what}; --exclude leaves a file out")
        if len(self._tree.files) > FILES_MAX or len(self._tree.directories) > FILES_MAX:
            what = f"more than {FILES_MAX:,} files would go along with the command"
            raise InvalidArgument(what, reason="BadInput", remedy="name fewer, or put them into an image")
        if self._tree.size_bytes() > BYTES_MAX:
            what = f"more than {BYTES_MAX // 2**30} GiB would go along with the command"
            raise InvalidArgument(what, reason="BadInput", remedy="put them into an image")

    def list_the_rest(self) -> None:
        """Adds stand-ins for the other files of the working directory and of named directories, up to a limit. It omits
        items' inputs, and directories that anyone may write to, such as /tmp."""
        tree, payload = self._tree, self.payload
        tops = [top for top in dict.fromkeys((*self._to_list, os.getcwd())) if not os.stat(top).st_mode & 0o1000]
        count = 0

        def is_wanted(path: str) -> bool:
            return path not in self._inputs and self._is_visible(path) and not os.path.isdir(f"{path}/{STATE}")

        for entry in trees.walk(tops, is_wanted):
            if entry.path in tree.directories or paths.view_path(entry.path) in tree.files:
                continue
            if count >= (LISTED_MAX if os.path.dirname(entry.path) in tops else _LISTED_DEEPER_MAX):
                payload.unlisted = paths.shown(os.path.dirname(entry.path))
                break
            count += 1
            (tree.directories if entry.is_dir() else tree.stand_ins).add(entry.path)
        sent = {str(ancestor) for path in tree.files.values() for ancestor in (path, *Path(path).parents)}
        payload.left_out = [name for name in payload.left_out if os.path.abspath(name) not in sent]


def _check_line_ends(script: Path) -> None:
    """Raises InvalidArgument if the script's first line ends with CRLF."""
    with script.open("rb") as file:
        line = file.readline(4096)
    if line.endswith(b"\r\n"):
        what = f"{script} has Windows line ends (CRLF), with which no node can run it"
        raise InvalidArgument(what, reason="BadCommand", remedy="save it with LF line ends")


def _interpreter_of(script: Path) -> list[str]:
    """Returns the program and optional argument of the script's `#!` line, or `sh` without one."""
    with script.open("rb") as file:
        line = file.readline(256)
    return line[2:].decode(errors="replace").strip().split(maxsplit=1) if line.startswith(b"#!") else ["sh"]


def _imported(names: set[str], home: Path) -> set[Path]:
    """Returns the files of the named modules in `home`, and of all that they import there. A package goes whole."""
    found: set[Path] = set()
    todo, seen = [names], set[str]()
    while todo and len(found) <= FILES_MAX:
        for name in todo.pop() - seen:
            seen.add(name)
            package, module = home / name, home / f"{name}.py"
            is_package = (package / "__init__.py").is_file()
            new = [module] if module.is_file() else []
            if is_package or (package.is_dir() and not new):  # without __init__.py it may be data with a module's name
                new = [file for file in _files_below(package) if is_package or file.suffix == ".py"]
            found.update(new)
            todo += (mentions.imports_of(file) for file in new if file.suffix == ".py")
    return found


def _files_below(directory: Path) -> Iterator[Path]:
    return (Path(entry.path) for entry in trees.walk([str(directory)]) if entry.is_file())
