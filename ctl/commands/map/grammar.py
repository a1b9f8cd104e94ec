"""Reads the command line of `map`: its files, its command, and the sources after `:::` and `::::`."""

import os
import re
from collections.abc import Sequence
from typing import Final, NamedTuple

import typer

from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli.tree import Command
from cloudless.ctl.cli.typer_internals import Context
from cloudless.ctl.cli.words import outside_values
from cloudless.ctl.commands.map import lacking

EXAMPLE: Final = "cloudlessctl map *.txt --results out/ -- wc -l {}"
# No argument can contain these. They precede a list of arguments, and words that GNU parallel would join.
_ARGUMENTS: Final = "\0"
_JOINED: Final = "\0\0"
_SOURCES: Final = (":::", "::::", ":::+", "::::+")
_SOURCE_FLAGS: Final = ("--pipe", "-a", "--arg-file")
_BUILTINS: Final = (".", ":", "cd", "command", "eval", "exec", "exit", "export", "read", "set", "type", "ulimit")
_PLAIN_WORD: Final = re.compile(r"(?:[\w@%+=:,./-]|\{[\w#%./-]*\})+")


class Line(NamedTuple):
    """Holds a parsed command line. `sources` has each separator, such as `:::`, with the words after it."""

    named: Sequence[str]
    command: Sequence[str]
    sources: Sequence[tuple[str, Sequence[str]]]


def _has_sources(words: Sequence[str]) -> bool:
    """Returns whether the words have `:::` or `::::`. After `--`, `:::+` alone is an ordinary argument."""
    return ":::" in words or "::::" in words


class MapCommand(Command):
    """Marks where the user's command begins, because the parser drops `--`."""

    def parse_args(self, ctx: Context, args: list[str]) -> list[str]:
        """Separates the flags from the command and its sources, rewrites `-nN`, and parses the result."""
        own = list(outside_values(args, self.valued_flags))
        first = next((at for at in own if not args[at].startswith("-")), len(args))
        has_sources = _has_sources(args) if "--" in args else any(word in _SOURCES for word in args)
        is_parallel = has_sources or any(args[at] in _SOURCE_FLAGS for at in own if at < first or "--" in args)
        if "--" in args:
            flags, rest = args[: args.index("--")], ["--", _ARGUMENTS, *args[args.index("--") + 1 :]]
        elif is_parallel:
            flags, rest = args[:first], ["--", _JOINED, *args[first:]]
        else:
            flags, rest = list(args), []
        for at in (index for index in own if index < len(flags)):
            if not re.fullmatch(r"-n\d+", "".join(flags[at : at + 2]) if flags[at] == "-n" else flags[at]):
                continue
            if is_parallel:
                flags[at] = "--max-args" + flags[at].replace("-n", "=").rstrip("=")
            elif not ctx.resilient_parsing:
                ctx.ensure_object(App).note("warning: -n names a namespace; for several inputs in one item, write -N")
        try:
            return super().parse_args(ctx, [*flags, *rest])
        except typer.TyperException as error:
            if (unknown := re.match(r"No such option\W+?(-[\w-]+)", error.format_message())) is None:
                raise
            if not rest and first < len(args) and not any(arg.startswith(unknown[1]) for arg in args[:first]):
                raise usage(error.format_message(), f"write the command after --, as in: {EXAMPLE}") from None
            lacking.refuse_option(unknown[1])
            raise


def line_of(words: Sequence[str], lists: Sequence[str]) -> Line:
    """Parses the arguments that `MapCommand` has marked, and the files of --arg-file. Raises InvalidArgument."""
    start = next((at for at, word in enumerate(words) if word in (_ARGUMENTS, _JOINED)), len(words))
    command, sources = list(words[start + 1 :]), list[tuple[str, Sequence[str]]]()
    edges = [at for at, word in enumerate(command) if word in _SOURCES]
    if _has_sources(command) or (edges and words[start] == _JOINED):
        sources = [(command[at], command[at + 1 : end]) for at, end in zip(edges, [*edges[1:], None], strict=True)]
        del command[edges[0] :]
    sources[:0] = [("::::", lists)] if lists else []
    if not command and sources:
        raise usage("the command is missing", "to run each input as a command, write: 'eval \"$CLOUDLESS_ITEM\"'")
    if not command:
        raise usage("the command is missing", f"write it after --, as in: {EXAMPLE}")
    if _has_sources(words[:start]):
        raise usage("::: is before --", "write it after the command, as in: cloudlessctl map -- echo {1} ::: a b")
    needs_shell = "=" in command[0] or command[0] in _BUILTINS or not all(map(_PLAIN_WORD.fullmatch, command))
    starts_with_script = bool(sources) and " " in command[0] and not os.path.exists(command[0])
    if starts_with_script or (words[start] == _JOINED and needs_shell):
        command = [" ".join(command)]
    return Line(words[:start], command, sources)
