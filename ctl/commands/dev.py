"""Implements `dev`, which runs a local fabric, the same one as `make demo`."""

import os
import sys
from importlib.util import find_spec
from typing import Annotated, Final, Literal

import typer

from cloudless.ctl.app import App
from cloudless.ctl.cli.tree import command, group
from cloudless.errors import FailedPrecondition
from cloudless.host import extras

dev = group("dev", "Run a local fabric for development.")
# For each program, a package that only its extra installs.
_NEEDED: Final = {"coordinator": "numpy", "agent": "psutil"}


@command("up")
def up(
    app: App,
    *,
    coordinators: Annotated[
        Literal["1", "3", "5"], typer.Option("--coordinators", help="Number of coordinators.")
    ] = "1",
) -> None:
    """Start a local fabric: a coordinator and three agents, each serving a web page.

    As root, it runs containers in a dedicated containerd; otherwise it runs sandboxed processes. Running components are
    left alone, so a second `up` starts only the missing ones. It then prints how to connect to the fabric.

    \b
    sudo cloudlessctl dev up
    cloudlessctl dev up --coordinators 3
    """
    _demo("up", "--coordinators", coordinators)


@command("down")
def down(app: App) -> None:
    """Stop the fabric that `dev up` started and delete its data.

    \b
    sudo cloudlessctl dev down
    """
    _demo("down")


def _demo(*arguments: str) -> None:
    """Replaces this process with the demo program, which then receives the signals. The CLI does not import the code
    that starts fabrics."""
    missing = [name for name, package in _NEEDED.items() if find_spec(package) is None]
    if missing:
        raise FailedPrecondition(
            f"this installation has no {' and no '.join(missing)}",
            reason="NotInstalled",
            remedy=extras.install_command("coordinator", "agent", "ctl"),
        )
    os.execv(sys.executable, [sys.executable, "-m", "cloudless.dev.demo", *arguments])  # noqa: S606 (no shell is wanted)


dev.add(up, down)
