"""Every command's help teaches by example, and each example is one that the command accepts."""

from __future__ import annotations

import inspect
import re
import shlex
from collections.abc import Iterator

import pytest
import typer

from cloudless.ctl.app import App
from cloudless.ctl.cli.tree import Command, Group, root

# Up to a pipe, a redirection, `&&` or the end of a substitution.
_CALL = re.compile(r"\bcloudlessctl ((?:'[^']*'|\"[^\"]*\"|[^|<>&)'\"\n])+)")


def commands(group: Group, path: tuple[str, ...] = ()) -> Iterator[tuple[str, Command]]:
    """Every visible leaf command, with the words that invoke it."""
    context = typer.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        assert command is not None
        if isinstance(command, Group):
            yield from commands(command, (*path, name))
        elif not command.hidden:
            yield " ".join((*path, name)), command


def examples(command: Command) -> list[str]:
    """The example command lines in the verbatim blocks of its help."""
    blocks = [part for part in inspect.cleandoc(command.help or "").split("\n\n") if part.startswith("\b")]
    return [call for block in blocks for call in _CALL.findall(block)]


def parse(call: str) -> Command:
    """The command that this line invokes. Raises Typer's or the program's UsageError if the line is invalid."""
    words = shlex.split(call, comments=True)
    context = typer.Context(root, info_name="cloudlessctl", obj=App(environment={}))
    command: Command | Group = root
    while isinstance(command, Group):
        if command.name == "compose":  # its flags go before its command
            _, words, _ = command.make_parser(typer.Context(command)).parse_args(words)
        _, found, words = command.resolve_command(context, words)
        assert found is not None
        command = found
    command.make_context(command.name, words, parent=context)
    return command


@pytest.mark.parametrize(("name", "command"), [pytest.param(*each, id=each[0]) for each in commands(root)])
def test_help_has_examples_that_parse(name: str, command: Command) -> None:
    calls = examples(command)
    own = [call for call in calls if parse(call) is command]
    assert own, f"cloudlessctl {name} --help shows no call of it: add one to its docstring, below a line with \\b"


def test_no_option_shows_two_defaults_or_a_range() -> None:
    for name, command in commands(root):
        shown = command.get_help(typer.Context(command, terminal_width=1000, max_content_width=1000))
        assert not re.search(r"\[default: .*default: |x[<>]=?\d", shown), name
