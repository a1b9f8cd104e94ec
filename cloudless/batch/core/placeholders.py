"""Handles the placeholders of GNU parallel in the command of a batch. Pure.

An input is never read as code. In a plain word it is part of one argument, and a shell script gets it by a variable.
Where the command would read it a second time, as in arithmetic or a nested shell, only plain inputs are accepted.
"""

from __future__ import annotations

import functools
import re
import shlex
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from cloudless.batch.core.interpreters import scripts
from cloudless.errors import InvalidArgument

VARIABLES: Final = {
    "{}": "CLOUDLESS_ITEM",
    "{.}": "CLOUDLESS_ITEM_ROOT",
    "{/}": "CLOUDLESS_ITEM_NAME",
    "{//}": "CLOUDLESS_ITEM_DIRECTORY",
    "{/.}": "CLOUDLESS_ITEM_STEM",
    "{#}": "CLOUDLESS_ITEM_NUMBER",
    "{%}": "CLOUDLESS_SLOT",
}
MARK: Final = "\0"  # follows the brace of a placeholder with a position, so that {1} itself can stay text
PARTS: Final = r"(?:\.|/|//|/\.)?"  # of a path, as in {/.}
_OF_INPUT: Final = re.compile(rf"\{{(?:{MARK}-?\d+)?{PARTS}\}}")
_PLACEHOLDER: Final = re.compile(rf"{_OF_INPUT.pattern}|\{{[#%]\}}")
_POSITION: Final = re.compile(rf"{MARK}(-?\d+)")
_UNSUPPORTED: Final = re.compile(r"(?<![$\w\])])\{(-?1(\.|/|//|/\.)?|=.*=)\}")
_SHELL_TOKEN: Final = re.compile(rf"{_PLACEHOLDER.pattern}|\$\{{#\}}|\$\(\(|\$\(|.", re.DOTALL)
_PLAIN: Final = re.compile(r"[\w@%+=:,./-]*")
# After these, a shell evaluates the value of a variable.
_EVALUATING: Final = re.compile(r"(?<!<)<<(?!<)|\$\[|(?<![\w$(])\(\(|\[\[.* -(eq|ne|[lg][te]) |\b(eval|let) ")
_TAKES_CODE: Final = re.compile(r"(^|[\s/(`])([gm]?awk|sed|jq|ssh|sqlite3|psql|mysql|duckdb|watch)(\s|$)")
_ARITHMETIC: Final = "(("
_SHELL_SYNTAX: Final = re.compile(r"[\s|&;<>$`*?]")
_POSIX_SHELL: Final = re.compile(r"(a|ba|da|k|mk|z)?sh")
_EXTENSION: Final = re.compile(r"\.[^/.]*\Z")


class Template(NamedTuple):
    """Holds a command's words. `scripts`: the positions of words that are shell scripts, and already read their inputs
    from `variables`. `is_evaluated`: a placeholder is where its value may be read as code."""

    words: tuple[str, ...]
    scripts: frozenset[int]
    variables: frozenset[str]
    is_evaluated: bool

    def check(self, text: str) -> None:
        """Raises InvalidArgument for an input that could run as code."""
        if self.is_evaluated and not _PLAIN.fullmatch(text):
            raise InvalidArgument(
                f"the input {text[:80]!r} could run as code, because a placeholder is in arithmetic, a here-document "
                "or the code of another program",
                reason="BadInput",
                remedy="pass the placeholder as an argument of its own, or read the variable CLOUDLESS_ITEM there",
            )

    def filled(self, values: Mapping[str, str]) -> list[str]:
        """Returns the words with these values, which must have passed `check`."""
        return [word if index in self.scripts else _as_text(word, values) for index, word in enumerate(self.words)]


def _as_text(word: str, values: Mapping[str, str]) -> str:
    """Replaces each placeholder in a word with its value, unquoted."""
    return _PLACEHOLDER.sub(lambda found: values[found[0]], word)


def variable_of(placeholder: str) -> str:
    """Returns the name of the variable that holds its value, such as CLOUDLESS_ITEM_NAME_2 for {2/}."""
    position = _POSITION.search(placeholder)
    return VARIABLES[_POSITION.sub("", placeholder)] + (f"_{position[1]}" if position else "")


def is_script(command: Sequence[str]) -> bool:
    """Returns whether the command is one word with shell syntax."""
    return len(command) == 1 and _SHELL_SYNTAX.search(command[0]) is not None


def words_of(command: Sequence[str], *, appends: bool = True) -> list[str]:
    """Returns the arguments that run the command: a script runs in sh. With `appends`, a command without a placeholder
    gets one at its end. Raises InvalidArgument."""
    words = list(command)
    if not words or not words[0]:
        raise InvalidArgument("a batch needs a command", reason="BadCommand", remedy="write it after --")
    appends = appends and not any(map(_PLACEHOLDER.search, words))
    if appends and (found := next(filter(None, map(_UNSUPPORTED.search, words)), None)):
        remedy = f"use {', '.join(VARIABLES)}; a position such as {{1}} needs :::, ::::, --colsep or -N"
        raise InvalidArgument(f"the placeholder {found[0][:40]} is not supported", reason="BadCommand", remedy=remedy)
    if is_script(words):
        return ["sh", "-c", f"{words[0].rstrip()} {{}}" if appends else words[0]]
    return [*words, "{}"] if appends else words


def template_of(arguments: Sequence[str]) -> Template:
    """Builds the template for the result of `words_of`, whose scripts read values from variables. Raises
    InvalidArgument."""
    words = list(arguments)
    positions, variables, is_evaluated = set(), {"{}"}, _is_in_code(words)
    for index, interpreter in scripts(words):
        if not (used := _PLACEHOLDER.findall(words[index])):
            continue
        if not _POSIX_SHELL.fullmatch(interpreter):
            raise InvalidArgument(
                f"{used[0].replace(MARK, '')} is in the code that {interpreter} runs, where an input could run as code",
                reason="BadCommand",
                remedy="pass it as a further argument, or read the variable CLOUDLESS_ITEM; write other braces as { }",
            )
        if (script := _substituted(words[index], _reference)) is None:
            is_evaluated = True
            continue
        words[index] = script
        positions.add(index)
        variables.update(used)
    return Template(tuple(words), frozenset(positions), frozenset(variables), is_evaluated)


def _reference(placeholder: str, quote: str) -> str:
    """Returns the shell text that reads a placeholder's variable, where `quote` is open."""
    name = variable_of(placeholder)
    return {"": f'"${name}"', '"': f"${{{name}}}", "'": f"'\"${name}\"'"}[quote]


def spelled(words: Sequence[str], values: Mapping[str, str]) -> list[str]:
    """Returns the words with the values as text. In a shell script, each is quoted as its place requires."""

    def literal(placeholder: str, quote: str) -> str:
        """Returns a placeholder's value, escaped for the shell quotes that surround it."""
        value = values[placeholder]
        if quote == '"':
            return re.sub(r'[$`"\\]', r"\\\g<0>", value)
        return value.replace("'", "'\\''") if quote else shlex.quote(value)

    code = {index for index, _ in scripts(words)}
    return [
        (_substituted(word, literal) if index in code else None) or _as_text(word, values)
        for index, word in enumerate(words)
    ]


def _is_in_code(words: Sequence[str]) -> bool:
    """Returns whether an input is among other text in an argument of a program that takes code, such as awk."""
    code = {index for index, _ in scripts(words)}
    takes_code = any(_TAKES_CODE.search(word) for index, word in enumerate(words) if index not in code)
    mixed = (word for index, word in enumerate(words) if index not in code and _OF_INPUT.search(word))
    return takes_code and not all(_PLAIN.fullmatch(_PLACEHOLDER.sub("", word)) for word in mixed)


def _passes_on_code(script: str) -> bool:
    """Returns whether a shell script has a placeholder in code that it gives to another program, or evaluates."""
    if (found := _EVALUATING.search(script)) and _PLACEHOLDER.search(script, found.start()):
        return True
    return any(_has_code_argument(code) for code in _substitutions(script) if _PLACEHOLDER.search(code))


def _substitutions(script: str) -> Iterator[str]:
    """Yields the script, and the text of each $(...) in it, where quotes begin again. Each lacks those inside it."""
    levels, closes = [""], list[bool]()
    for token in _SHELL_TOKEN.findall(script):
        if token == ")" and closes and closes.pop():  # noqa: S105
            yield (inner := levels.pop())
            levels[-1] += "{}" if _PLACEHOLDER.search(inner) else "_"
        elif token == "$(":  # noqa: S105
            levels.append("")
            closes.append(True)
        else:
            closes += [False] * token.count("(")
            levels[-1] += token
    yield from levels


def _has_code_argument(script: str) -> bool:
    """Returns whether a script passes a placeholder as code to an interpreter, or cannot be parsed."""
    lexer = shlex.shlex(script.replace("`", " ; "), posix=True, punctuation_chars=True)
    lexer.whitespace_split, lexer.commenters = True, ""
    try:
        words = list(lexer)
    except ValueError:  # its quotes are not understood
        return True
    return any(_PLACEHOLDER.search(words[index]) for index, _ in scripts(words)) or _is_in_code(words)


@functools.lru_cache(maxsize=16)
def _pieces(script: str) -> tuple[tuple[str, str | None], ...] | None:
    """Splits a script into tokens. A placeholder has the quote that is open at its place, and other text has None.
    Returns None if the script would evaluate a placeholder."""
    if _passes_on_code(re.sub(r"(?m)(^|\s)#[^\n'\"]*'[^\n'\"]*$", r"\1", script)):  # without a comment's apostrophe
        return None
    pieces: list[tuple[str, str | None]] = [(" ", None)]
    levels, escaped, comment = [""], False, False  # on each level of (...): the open quote
    for token in _SHELL_TOKEN.findall(script):
        quote, comment = levels[-1], comment and token != "\n"  # noqa: S105
        if _PLACEHOLDER.fullmatch(token) and not escaped:
            if _ARITHMETIC in levels:
                return None
            pieces.append((token, quote))
            continue
        match token:
            case _ if escaped or comment or (quote == "'" and token != quote):
                escaped = False
            case "\\":
                escaped = True
            case "#" if not quote and pieces[-1][0].isspace():
                comment = True
            case "'" | '"' if quote in ("", token):
                levels[-1] = "" if quote else token
            case "$((":
                levels += (_ARITHMETIC, "")
            case "$(" | "(" if token != "(" or quote in ("", _ARITHMETIC):  # noqa: S105
                levels.append("")
            case ")" if quote in ("", _ARITHMETIC) and len(levels) > 1:
                levels.pop()
        pieces.append((token.replace(MARK, ""), None))
    return tuple(pieces[1:])


def _substituted(script: str, spell: Callable[[str, str], str]) -> str | None:
    """Returns the script with each placeholder replaced by `spell(placeholder, open quote)`, or None if the script
    would evaluate one."""
    if (pieces := _pieces(script)) is None:
        return None
    return "".join(token if quote is None else spell(token, quote) for token, quote in pieces)


def parts_of(text: str) -> dict[str, str]:
    """Returns what each placeholder of a value stands for."""
    directory, slash, name = text.rpartition("/")
    return {
        "{}": text,
        "{.}": _EXTENSION.sub("", text),
        "{/}": name,
        "{//}": (directory or "/") if slash else ".",
        "{/.}": _EXTENSION.sub("", name),
    }
