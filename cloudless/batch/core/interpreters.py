"""Finds the words of a command that run as code, such as the script of `sh -c`. No user's value may get there."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple


class _Interpreter(NamedTuple):
    """Holds patterns for a program's name, the option before a script, one that holds it, and others with a value."""

    name: str
    script: str
    attached: str = "(?!)"
    with_value: str = "(?!)"
    repeats: bool = False  # it takes several scripts
    permutes: bool = False  # its options may follow an operand


_INTERPRETERS: Final = (
    _Interpreter(
        r"(a|ba|c|da|fi|k|mk|tc|z)?sh", r"-[A-Za-z]*c[a-z]*|--command", "--command=", r"[-+][A-Za-z]*[oO]|--rcfile"
    ),
    _Interpreter(r"python[0-9.]*", r"-[A-Za-z]*c", r"-[BEIOSsu]*c.", "-[WX]"),
    _Interpreter("su|runuser", r"-[a-z]*c|--command", "-c.|--command=", permutes=True),
    _Interpreter("node(js)?|bun", "-[a-z]*[ep]|--eval|--print", "--(eval|print)=", "-r|--require|--import"),
    _Interpreter("perl|ruby|Rscript|lua", "-[a-z]*[eE]", "-[alnpw]*[eE].", "-[Ir]", repeats=True),
    _Interpreter("php", "-r", "-r.", "-d"),
)


def scripts(words: Sequence[str]) -> Iterator[tuple[int, str]]:
    """Yields the position of each word that an interpreter runs, with its name. It may follow a wrapper, such as
    env."""
    current, name, armed, is_value = None, "", False, False
    for index, word in enumerate(words):
        if is_value:
            is_value = False
        elif current is not None and word[:1] in ("-", "+"):
            if armed or re.match(current.attached, word):
                yield index, name
            armed = armed or re.fullmatch(current.script, word) is not None
            is_value = re.fullmatch(current.with_value, word) is not None
        elif current is not None and armed:
            yield index, name
            current, armed = current if current.repeats else None, False
        else:
            program = word.rpartition("/")[2]
            other = current if current is not None and current.permutes else None
            current = next((known for known in _INTERPRETERS if re.fullmatch(known.name, program)), other)
            name = name if current is other else program
