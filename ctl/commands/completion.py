"""Implements `completion`, which prints the shell script that completes commands, flags and resource names."""

from typing import Annotated, Literal

import typer

from cloudless.ctl.app import App
from cloudless.ctl.cli.completion import script
from cloudless.ctl.cli.tree import command


@command("completion")
def completion(app: App, *, shell: Annotated[Literal["bash", "zsh", "fish"], typer.Argument()]) -> None:
    """Print the completion script for a shell.

    \b
    bash:  source <(cloudlessctl completion bash)
    zsh:   source <(cloudlessctl completion zsh)
    fish:  cloudlessctl completion fish | source
    """
    app.print(script(app, shell))
