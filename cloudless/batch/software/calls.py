"""Finds the programs that a command starts, also through shell scripts, wrappers such as env, and `#!` lines.

It reads text, so it misses what a script computes. A node reports such a program when an item lacks it.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import re
import shlex
import shutil
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from cloudless.batch.core import interpreters

_DEPTH_MAX: Final = 6
_SCRIPT_BYTES_MAX: Final = 256 * 2**10
_SEPARATORS: Final = "();|&`\n"
_BEFORE_PROGRAM: Final = re.compile(r"(?s)\w+=.*|if|then|elif|else|while|until|do|[!{]")
_WRAPPERS: Final = frozenset({"command", "env", "exec", "nice", "nohup", "stdbuf", "time", "timeout", "xargs"})
_OF_WRAPPER: Final = re.compile(r"-.*|[0-9.]+[smhd]?|\{\}")
_SHELL: Final = re.compile(r"(ba|da|k|z)?sh|source|\.")
_PYTHON: Final = re.compile(r"python[0-9.]*")


class Call(NamedTuple):
    """Holds a program with its arguments. `is_typed`: it stands in the command itself, and not in a file."""

    words: Sequence[str]
    is_typed: bool

    @property
    def name(self) -> str:
        return os.path.basename(self.words[0])

    @property
    def is_python(self) -> bool:
        return _PYTHON.fullmatch(self.name) is not None

    @property
    def script(self) -> Path | None:
        """Returns the file that an interpreter runs: its first argument that names one, unless it gets code."""
        words = itertools.takewhile(lambda word: word not in ("-c", "-m", "-e"), self.words[1:])
        return next((Path(word) for word in words if os.path.isfile(word)), None)


def of_command(command: Sequence[str]) -> list[Call]:
    """Returns the calls of a batch's command, which is a shell script if it is one word."""
    found = _in_script(command[0], is_typed=True, depth=0) if len(command) == 1 else _in(Call(command, True), depth=0)
    return list(found)


def text_of(path: Path | str) -> str:
    """Returns the beginning of a script, or "" if it cannot be read."""
    with contextlib.suppress(OSError, ValueError), open(path, "rb") as file:
        return file.read(_SCRIPT_BYTES_MAX).decode(errors="replace")
    return ""


def _in(call: Call, *, depth: int) -> Iterator[Call]:
    """Yields a call, and those that it makes."""
    words = list(itertools.dropwhile(_BEFORE_PROGRAM.fullmatch, call.words))
    if not words or depth > _DEPTH_MAX:
        return
    call, depth = call._replace(words=words), depth + 1
    if call.name in _WRAPPERS:
        yield call
        yield from _in(call._replace(words=list(itertools.dropwhile(_OF_WRAPPER.fullmatch, words[1:]))), depth=depth)
    elif _SHELL.fullmatch(call.name):
        yield call
        if code := next(interpreters.scripts(words), None):
            yield from _in_script(words[code[0]], is_typed=call.is_typed, depth=depth)
        elif script := call.script:
            yield from _in_script(text_of(script), is_typed=False, depth=depth)
    elif interpreter := _interpreter_of(call):
        yield from _in(Call([*interpreter, *words[1:]], is_typed=False), depth=depth)
    elif "/" not in words[0] or os.path.isabs(words[0]) or call.is_python:
        yield call


def _interpreter_of(call: Call) -> list[str]:
    """Returns the `#!` line and the path of a script that is called by its path, or that pip has put on PATH."""
    program = call.words[0]
    path = program if "/" in program else shutil.which(program) or ""
    if call.is_python or path.startswith(("/usr/bin/", "/bin/")) or not os.path.isfile(path):
        return []
    line = re.match(r"#!(.*)", text_of(path))
    is_followed = line is not None and ("/" in program or re.search(r"/python[0-9.]*\b", line[1]))
    return [*line[1].split(), path] if line and is_followed else []


def _in_script(text: str, *, is_typed: bool, depth: int) -> Iterator[Call]:
    """Yields the calls in a shell script, as far as its quotes can be read."""
    functions = re.findall(r"\b(\w+) ?\(\)", text)
    text = re.sub(r"(?m)^[ \t]*#.*|[ \t]#\s.*|\\\n|\b\w+ ?\(\)", " ", text)  # comments, continued lines, those heads
    text = re.sub(r"\$?\(\(.*?\)\)", "0", text)  # arithmetic
    lexer = shlex.shlex(re.sub(r"[<>]&", ">", text) + "\n", posix=True, punctuation_chars=_SEPARATORS)
    lexer.whitespace, lexer.whitespace_split, lexer.commenters = " \t\r", True, ""
    words: list[str] = []
    with contextlib.suppress(ValueError):
        for word in lexer:
            if word.strip(_SEPARATORS):
                words.append(word)
            else:
                yield from (call for call in _in(Call(words, is_typed), depth=depth) if call.name not in functions)
                words = []
