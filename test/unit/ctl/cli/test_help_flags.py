"""The flags that show a command's help."""

import pytest
import typer

from cloudless.ctl.cli.tree import Command, Group


@pytest.mark.parametrize("kind", [Command, Group])
def test_help_flags_do_not_depend_on_the_first_context(kind: type[Command | Group]) -> None:
    command = kind(name="new")
    assert sorted(command.get_help_option(typer.Context(command)).opts) == ["--help", "-h"]
