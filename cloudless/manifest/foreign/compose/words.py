"""Splits a command line into words as Compose does (go-shellwords), which differs from a POSIX shell."""

from __future__ import annotations

from typing import Final

_ESCAPED: Final = {"n": "\n", "t": "\t"}


def split_words(text: str) -> tuple[list[str], str]:
    """The words, and the shell operator at which they end, if any. Raises ValueError."""
    words: list[str] = []
    word: list[str] | None = None
    closing = operator = ""  # `closing` ends the open quote or command substitution
    characters = iter(text)
    for character in characters:
        if character == "\\" and closing in ("", '"'):
            escaped = next(characters, None)
            if escaped is None:
                raise ValueError("it ends with a backslash")
            character = _ESCAPED.get(escaped, escaped)
        elif closing:
            if character == closing:
                closing, character = "", "" if character in "'\"" else character
        elif character in "'\"":
            closing, character = character, ""
        elif character == "`" or (character == "(" and word and word[-1] == "$"):
            closing = "`" if character == "`" else ")"
        elif character in "()":
            raise ValueError("a parenthesis is not in quotes")
        elif character in ";&|<>":
            operator = character
            if character == ">" and "".join(word or ()).isdigit():
                word = None  # a file descriptor
            break
        elif character in " \t\r\n":
            words += [] if word is None else ["".join(word)]
            word = None
            continue
        word = word or []
        word.append(character)
    if closing:
        raise ValueError(f"a closing {closing} is missing")
    return words + ([] if word is None else ["".join(word)]), operator
