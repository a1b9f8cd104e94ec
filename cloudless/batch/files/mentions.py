"""Finds the texts in a command or a script that may be paths, and the modules that a Python script imports."""

from __future__ import annotations

import ast
import glob
import itertools
import os
import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from cloudless.batch.files import paths

_SOURCE_BYTES_MAX: Final = 4 * 2**20
_PATH_CHARS_MAX: Final = 1024
_MATCHES_MAX: Final = 10_001
_SCRIPT_SUFFIXES: Final = (".sh", ".bash", ".r", ".pl", ".rb", ".js", ".mjs", ".jl", ".lua", ".awk", ".php", ".gp")
_TOKEN: Final = re.compile(r""">>|>\|?|(?:[^\s'"\\;|&<>()`]|\\.|'[^']*'|"[^"]*")+""")
_QUOTED: Final = re.compile(r"""\\(.)|'([^']*)'|"([^"]*)\"""")
_PLAIN: Final = re.compile(r"[\w./+~-]+")
_DIRECTORY_BEFORE_VARIABLE: Final = re.compile(r"[^{$%]*/(?=[^/]*[{$%])")
_WRITES: Final = re.compile(r">\|?|tee")
_NAMES_OUTPUT: Final = re.compile(r"^-o$|(^|[\W_])(out|dest|dst|result|target|save|export|tmp|temp|log)", re.IGNORECASE)
_APPENDS: Final = re.compile(r""">>|\btee -a|--append|(, *|mode *= *|open\()["']a[bt+]*["']""")
_DESTINATION: Final = re.compile(
    r"""\b(?:cp|mv|ln|rsync|install) [^;|&\n]*\s["']?([^\s;|&"')]+)["']?\s*(?=$|[;|&)\n])"""
)
_VARIABLE: Final = re.compile(r"""(?:\$\{?|environ\[["']|(?:environ\.get|getenv)\(["'])([A-Za-z_]\w*)""")
_WRITING_CALL: Final = re.compile(r"to_\w+|save\w*|\w*write\w*|export|dump|makedirs|mkdir")


class Mention(NamedTuple):
    """Describes a text that may be a path of this machine."""

    path: str
    is_written: bool = False  # the command replaces that file without reading it
    is_output: bool = False  # by its name or its flag, it is a place for results
    is_match: bool = False  # a pattern matches it, so nobody has written its name


def in_command(words: Sequence[str]) -> Iterator[Mention]:
    """Yields the possible paths in a command's words, including those inside shell code."""
    for before, word in itertools.pairwise(("", *words)):
        yield from _mentions_in_word(word, before)
        if re.search(r"[\s<>|;]", word):
            yield from _mentions_in_shell_code(word)


def _mentions_in_word(word: str, before: str) -> Iterator[Mention]:
    """Yields the paths that a word may name: all of it, and its part after `=`, `-X` or `@`."""
    name, _, value = word.partition("=")
    found = [(word, before), (value, name), (word[2:] if re.match(r"-\w", word) else word.removeprefix("@"), word[:2])]
    for text, flag in dict(reversed(found)).items():
        if 0 < len(text) <= _PATH_CHARS_MAX and (path := paths.unmapped(text)):
            is_output = bool(_NAMES_OUTPUT.search(flag) or _NAMES_OUTPUT.match(Path(path).name))
            yield Mention(path, bool(_WRITES.fullmatch(flag)), is_output)


def _unquoted(token: str) -> str:
    return _QUOTED.sub(lambda found: found[1] or found[2] or found[3] or "", token)


def _mentions_in_shell_code(text: str) -> Iterator[Mention]:
    """Yields the possible paths in shell code, including glob matches and names in quoted code."""
    for before, token in itertools.pairwise(("", *_TOKEN.findall(text))):
        word = _unquoted(token)
        yield from _mentions_in_word(word, before)
        # Without a directory, it may be a pattern of `case`, or a product, and would match all that the user has here.
        if re.match(r"[^*?\[]*[^./*?\[]/.*[*?\[]", word) and word == token and (pattern := paths.unmapped(word)):
            yield from (Mention(match, is_match=True) for match in itertools.islice(glob.iglob(pattern), _MATCHES_MAX))
        elif word != token and " " in word:  # the code of another program
            yield from (Mention(name) for name in _PLAIN.findall(word) if "." in name[1:] and name[0] not in "/~")


def destinations(code: str) -> set[str]:
    """Returns the directories into which shell code copies or moves files."""
    return {paths.unmapped(re.sub(r"(?<=/)[^/]*[{$].*", "", target)) for target in _DESTINATION.findall(code)} - {""}


def variables(code: str) -> set[str]:
    """Returns the variables of the environment that the code reads, and does not set."""
    return {name for name in _VARIABLE.findall(code) if not re.search(rf"\b{name}=|\b(for|read) .*\b{name}\b", code)}


def appends(code: str) -> bool:
    """Returns whether the text of a command or a script may append to a file."""
    return _APPENDS.search(code) is not None


def without_other_appends(script: str, name: str) -> str:
    """Returns a shell script without each `>>` whose target is spelled out, and is not a file of that name."""
    if "<<" in script:  # a here-document may be code in another language
        return script
    kept, start = [], 0
    for operator, target in itertools.pairwise(_TOKEN.finditer(script)):
        if operator[0] != ">>" or script[operator.end() : target.start()].strip():
            continue
        expandable = re.sub(r"'[^'\"]*'", "", target[0])  # the shell expands nothing between single quotes
        is_literal = not re.search(r"[$`*?\[]", expandable) and not script.startswith("`", target.end())
        if is_literal and os.path.basename(_unquoted(target[0])) != name:
            kept.append(script[start : operator.start()])
            start = target.end()
    return "".join([*kept, script[start:]])


def is_script(path: Path) -> bool:
    """Returns whether the file has a script's suffix or starts with `#!`."""
    if path.suffix.lower() in (".py", *_SCRIPT_SUFFIXES):
        return True
    with path.open("rb") as file:
        return file.read(2) == b"#!"


def is_python(path: Path) -> bool:
    """Returns whether the file ends in `.py`, or has no suffix and a `#!` line that names Python."""
    with path.open("rb") as file:
        return path.suffix == ".py" or (not path.suffix and bool(re.match(rb"#!.*\bpython", file.readline(200))))


def in_script(script: Path) -> Iterator[Mention]:
    """Yields the possible paths in a script, relative to the working directory and to the script. Of `fonts/$name`, the
    directory counts."""
    is_in_python = is_python(script)
    for mention in _mentions_in_python(script) if is_in_python else _mentions_in_other_script(script):
        start = _DIRECTORY_BEFORE_VARIABLE.match(mention.path)
        if (path := start[0] if start else mention.path).strip("./"):
            mention = mention._replace(is_output=mention.is_output or bool(_NAMES_OUTPUT.match(Path(path).name)))
            yield mention._replace(path=path)
            if re.search(r"[./]", path) or is_in_python:
                yield mention._replace(path=str(script.parent / path.lstrip("/")))


def _mentions_in_other_script(script: Path) -> Iterator[Mention]:
    """Yields the possible paths in a script, read line by line as shell code without comments."""
    for line in re.sub(r"(?m)(^|\s)#.*", " ", text_of(script)).splitlines():
        # What follows `$DIR/` or `$(dirname "$0")/` is usually beside the script.
        line = re.sub(r"""(?!\$\{?HOME)\$(\w+|\{[^{}]*\}|\([^()]*\))(?="?/)""", ".", line)
        is_assignment = re.match(r"\s*(export )?\w+=", line)
        for mention in _mentions_in_shell_code(line):
            if is_assignment or re.search(r"[./]", mention.path) or not os.path.isdir(mention.path):
                yield mention


def _mentions_in_python(script: Path) -> Iterator[Mention]:
    """Yields the string literals of a Python script that may be paths, marking likely outputs."""
    nodes = _nodes(script)
    # A name that a script compares with, or keeps in a list of files to skip, is not one that it opens.
    unused = {id(inner) for node in nodes if _only_tests_names(node) for inner in ast.iter_child_nodes(node)}
    for parent in (
        node
        for node in nodes
        if not _only_tests_names(node) and not (id(node) in unused and isinstance(node, ast.List | ast.Tuple | ast.Set))
    ):
        # These hold keys and arguments, which only happen to be the names of directories.
        has_keys = isinstance(parent, ast.Subscript | ast.Dict | ast.List | ast.Tuple | ast.Set)
        called = getattr(parent, "func", None)
        function: str = getattr(called, "attr", "") or getattr(called, "id", "")
        has_keys |= function in ("get", "add_argument", "print", "getLogger", "argument", "option")
        values = [child.value for child in ast.iter_child_nodes(parent) if isinstance(child, ast.Constant)]
        texts = [value for value in values if isinstance(value, str) and 0 < len(value) <= _PATH_CHARS_MAX]
        is_written = bool(_WRITING_CALL.fullmatch(function) or (function == "open" and {"w", "wb"} & set(texts)))
        name = getattr(getattr(parent, "targets", [None])[0], "id", "")
        for text in (string for string in texts if not has_keys or re.search(r"[./]", string)):
            if path := paths.unmapped(text.lstrip("/") if isinstance(parent, ast.JoinedStr | ast.BinOp) else text):
                yield Mention(path, is_written, bool(is_written or _NAMES_OUTPUT.search(f"{name} {text}")))


def _only_tests_names(node: ast.AST) -> bool:
    """Returns whether the syntax node is a comparison, or assigns a list of names to skip."""
    name = getattr(node.targets[0], "id", "") if isinstance(node, ast.Assign) else ""
    return isinstance(node, ast.Compare) or bool(re.search("skip|ignore|exclude", name, re.IGNORECASE))


def imports_of(script: Path) -> set[str]:
    """Returns the top-level names of the modules that a Python file imports."""
    nodes = _nodes(script)
    names = [alias.name for node in nodes if isinstance(node, ast.Import) for alias in node.names]
    names += [node.module for node in nodes if isinstance(node, ast.ImportFrom) and node.module and not node.level]
    return {name.partition(".")[0] for name in names}


def text_of(script: Path) -> str:
    """Returns up to the first 4 MiB of the script as text; an unreadable file raises OSError."""
    with script.open("rb") as file:
        return file.read(_SOURCE_BYTES_MAX).decode(errors="replace")


def _nodes(script: Path) -> list[ast.AST]:
    """Returns all syntax nodes of a Python file, or none if it does not parse here: it may still run on a node."""
    try:
        with script.open("rb") as file:
            return list(ast.walk(ast.parse(file.read(_SOURCE_BYTES_MAX))))
    except (SyntaxError, ValueError, RecursionError, MemoryError):
        return []
