"""`dev`: a whole fabric on this machine, as `make demo` has it."""

from __future__ import annotations

import os
import sys
from importlib.util import find_spec
from typing import Annotated, Final, Literal

import typer

from cloudless.ctl.app import App
from cloudless.ctl.cli.tree import command, group
from cloudless.errors import FailedPrecondition

dev = group("dev", "Have a fabric on this machine, to try things.")
# One package of each program that nothing else here needs.
_NEEDED: Final = {"coordinator": "numpy", "agent": "psutil"}


@command("up")
def up(
    app: App,
    *,
    coordinators: Annotated[Literal["1", "3", "5"], typer.Option("--coordinators", help="How many.")] = "1",
) -> None:
    """Start a fabric on this machine: coordinator, three agents, and a page on each.

    As root with containers, in a containerd of its own; else with sandboxed processes. What runs already stays as it
    is, so that a second `up` starts what is missing. It ends by telling how to talk to the fabric.

    \b
    sudo cloudlessctl dev up
    cloudlessctl dev up --coordinators 3
    """
    _demo("up", "--coordinators", coordinators)


@command("down")
def down(app: App) -> None:
    """End the fabric of `dev up`, and remove all of it.

    \b
    sudo cloudlessctl dev down
    """
    _demo("down")


def _demo(*arguments: str) -> None:
    """Becomes another program: this one talks to fabrics, and knows nothing of how they are made. Signals are then that
    one's, too."""
    missing = [name for name, package in _NEEDED.items() if find_spec(package) is None]
    if missing:
        raise FailedPrecondition(
            f"this installation has no {' and no '.join(missing)}",
            reason="NotInstalled",
            remedy=f"{sys.executable} -m pip install 'cloudless[coordinator,agent,ctl]'",
        )
    os.execv(sys.executable, [sys.executable, "-m", "cloudless.dev.demo", *arguments])  # noqa: S606 (no shell is wanted)


dev.add_command(up)
dev.add_command(down)
