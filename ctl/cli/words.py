"""Rewrites a command line before Typer parses it, for syntax that Typer's parser lacks."""

from collections.abc import Collection, Iterator, Mapping, Sequence


def with_implied_values(words: Sequence[str], implied: Mapping[str, str], *, valued: Collection[str]) -> list[str]:
    """Gives each bare flag its implied value: `--dry-run` becomes `--dry-run=client`.

    A flag is bare if it is the last word or another flag follows it. `valued` are the flags that take a value.
    """
    result = list(words)
    for at in outside_values(result, valued):
        word = result[at]
        if word in implied and (at + 1 == len(result) or _is_flag(result[at + 1])):
            result[at] = f"{word}={implied[word]}"
    return result


def with_separator(words: Sequence[str], *, valued: Collection[str]) -> list[str]:
    """Inserts `--` before the second argument, unless the line has one: `web ls -l` becomes `web -- ls -l`."""
    arguments = [at for at in outside_values(words, valued) if not words[at].startswith("-")]
    if "--" in words or len(arguments) < 2:
        return list(words)
    return [*words[: arguments[1]], "--", *words[arguments[1] :]]


def outside_values(words: Sequence[str], valued: Collection[str]) -> Iterator[int]:
    """Yields the positions of the flags and arguments before `--`. The caller may replace a word at its position."""
    at = 0
    while at < len(words) and words[at] != "--":
        yield at
        at += 2 if _consumes_next(words[at], valued) else 1


def _consumes_next(word: str, valued: Collection[str]) -> bool:
    """Returns whether this flag, or cluster of short flags, takes the next word as its value."""
    if word.startswith("--") or not _is_flag(word):
        return word in valued
    # In a cluster such as `-itc`, the first letter that takes a value consumes the rest of the word.
    return f"-{word[-1]}" in valued and not any(f"-{letter}" in valued for letter in word[1:-1])


def _is_flag(word: str) -> bool:
    return word.startswith("-") and word != "-"
