"""Reads the inputs of `map` from its arguments, from files and from stdin."""

import contextlib
import glob
import os
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from cloudless.batch.core import value_lists
from cloudless.batch.items import blocks, inputs, objects, sources
from cloudless.ctl.app import App
from cloudless.ctl.arguments import positive, read_input, usage
from cloudless.ctl.commands.map.grammar import EXAMPLE, Line


@dataclass(frozen=True, kw_only=True)
class Flags:
    """Holds the flags that decide how inputs are read, and how many an item gets. They are named as in GNU parallel."""

    files: bool
    null: bool
    link: bool
    colsep: str
    header: str
    max_replace_args: int | None
    max_args: int | None
    context: bool
    multiple: bool
    pipe: bool
    block: str
    recstart: str
    recend: str | None  # None: a newline, or nothing if `recstart` is given
    literal: Sequence[str]

    @property
    def size(self) -> int | None:
        """Returns the number of inputs for one item, or None if it is not fixed."""
        return self.max_args if self.max_replace_args is None else self.max_replace_args

    @property
    def spreads(self) -> bool:
        """Returns whether the inputs are divided among the slots of all nodes, as with -X or -m."""
        return (self.context or self.multiple) and self.size is None and not self.pipe

    @property
    def header_lines(self) -> int:
        """Returns the number of header lines that `--header` specifies, and rejects a pattern."""
        if self.header not in ("", ":") and not (self.header.isdecimal() and len(self.header) < 6):
            raise usage(f"--header {self.header[:40]}: a pattern is not supported", "write : for one line, or a number")
        return 1 if self.header == ":" else int(self.header or 0)

    def form(self, line: Line) -> str:
        """Returns the value of `MapOptions.form`. Raises InvalidArgument."""
        if not self.pipe and (self.block or self.recstart or self.recend):
            raise usage("--block, --recstart and --recend need --pipe", "add it")
        if self.pipe or self.size == 0:
            return value_lists.BARE
        if self.context or self.max_replace_args:
            return value_lists.CONTEXT
        is_list = line.sources or self.link or self.colsep or self.header or self.multiple or self.max_args
        return value_lists.LIST if is_list else ""


class Table(NamedTuple):
    columns: Sequence[str]
    rows: Sequence[sources.Row]


def _paths(word: str, results: Path | None) -> list[str]:
    """Expands a glob pattern into paths, without the results directory, which `*` matches from the second run on.

    A shell on Windows expands no pattern, and a quoted one avoids the limit on arguments.
    """
    found = [word] if os.path.lexists(word) else sorted(glob.glob(word, recursive=True)) or [word]
    return [path for path in found if Path(path) != results]


def _lines(name: str, flags: Flags) -> list[str]:
    """Reads the inputs from the lines of a file, or of stdin for `-`."""
    if name == "-" and sys.stdin.isatty():
        raise usage("there are no inputs", f"name files, or pipe lines in: {EXAMPLE}")
    lines = inputs.lines_of(read_input(name, inputs.LIST_BYTES_MAX + 1), null=flags.null)
    return [_listed_file(line) for line in lines if line.strip()] if flags.files else lines


def _listed_file(line: str) -> str:
    """Returns the existing path that a line means, which may have a file manager's quotes, spaces or backslashes."""
    plain = line.strip().strip("\"'")
    return next(filter(os.path.lexists, (line, plain, plain.replace("\\", "/"))), line)


def single(app: App, line: Line, flags: Flags, results: Path | None) -> list[inputs.Given]:
    """Returns the inputs of a command without a form."""
    found: list[inputs.Given] = []
    for word in line.named:
        if word.startswith(objects.SCHEME):
            found += objects.listed(app.client.send, app.namespace, word)
        elif word != "-":
            found += (inputs.SlashedPath(path) if path[-1] == "/" else Path(path) for path in _paths(word, results))
    if line.named and "-" not in line.named:
        return found
    lines = _lines("-", flags)
    return [*found, *((Path(text) for text in lines if Path(text) != results) if flags.files else lines)]


def table(line: Line, flags: Flags, results: Path | None) -> Table:
    """Returns the columns and rows of all sources. The files before `--` are the first; without any, it is stdin."""
    found = [sources.Source(_named(line.named, flags, results))] if line.named else []
    for separator, words in line.sources if line.sources or line.named else [("::::", ["-"])]:
        is_linked = separator.endswith("+")
        if separator.startswith("::::"):
            found += (sources.Source(_lines(name, flags), is_linked) for name in words)
        else:  # each line of "$(seq 3)" is a value
            lines = ([word] if flags.null or os.path.lexists(word) else word.split("\n") for word in words)
            found.append(sources.Source([value for values in lines for value in values], is_linked))
    return Table(*sources.table_of(found, link=flags.link, colsep=flags.colsep, has_header=flags.header_lines > 0))


def _named(words: Sequence[str], flags: Flags, results: Path | None) -> list[str]:
    """Returns the values for the words before `--`: the checked paths that they match, or stdin's lines for `-`."""
    found: list[str] = []
    for word in words:
        if word.startswith(objects.SCHEME):
            raise usage("the objects of a bucket cannot be combined or grouped", "leave out :::, -N, -X and the like")
        if word == "-":
            found += _lines(word, flags)
            continue
        if flags.colsep or flags.header:
            raise usage(f"--colsep and --header would split the name {word}", f"for its lines, end with :::: {word}")
        for path in _paths(word, results):
            inputs.check_file(Path(path))
            found.append(f"./{path}" if path.startswith("-") else path)
    return found


@contextlib.contextmanager
def piped(line: Line, flags: Flags) -> Iterator[list[inputs.Block]]:
    """Yields the blocks of one file or of stdin, which can be read until the context ends."""
    names = [*line.named, *(name for _, words in line.sources for name in words)] or ["-"]
    if len(names) > 1 or any(separator != "::::" for separator, _ in line.sources) or flags.size == 0:
        raise usage(
            "--pipe splits one stream, and takes no values", "name one file, or use: cat FILES | cloudlessctl map"
        )
    record_end, record_start = (
        os.fsencode(text.replace(r"\n", "\n").replace(r"\t", "\t").replace(r"\r", "\r"))
        for text in ("\n" if flags.recend is None and not flags.recstart else flags.recend or "", flags.recstart)
    )
    block_bytes = positive(blocks.parse_size, flags.block or "1M", "--block")
    reads_quotes = flags.recend is None and not flags.recstart
    splitting = blocks.Splitting(
        block_bytes, flags.size or 0, flags.header_lines, record_end, record_start, reads_quotes
    )
    if names == ["-"] and sys.stdin.isatty():
        raise usage("there is no input", "name a file, or pipe data in: cat big.csv | cloudlessctl map --pipe -- wc -l")
    if names != ["-"]:
        inputs.check_file(Path(names[0]))
        if os.path.isdir(names[0]):
            raise usage(f"{names[0]} is a directory", "--pipe splits one file")
    with blocks.spooled(sys.stdin.buffer) if names == ["-"] else contextlib.nullcontext(Path(names[0])) as path:
        yield blocks.blocks_of(path, splitting)
