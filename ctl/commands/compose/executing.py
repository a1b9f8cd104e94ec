"""Implements `compose exec`, and defines the flags that it shares with `compose run`."""

import sys
from collections.abc import Sequence
from typing import Annotated

import typer

from cloudless.api.v1 import session_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import Command, command
from cloudless.ctl.cli.typer_internals import Context
from cloudless.ctl.commands.compose.project import Project
from cloudless.ctl.commands.compose.stopping import runs
from cloudless.ctl.commands.exec import User, execute
from cloudless.ctl.resources.replica.waking import wake
from cloudless.errors import FailedPrecondition

ServiceName = Annotated[str, typer.Argument(metavar="SERVICE")]
Detach = Annotated[bool, typer.Option("-d", "--detach", help="Run it in the background.")]
Variables = Annotated[
    tuple[str, ...], typer.Option("-e", "--env", metavar="NAME[=VALUE]", help="Set a variable; repeatable.")
]
NoTty = Annotated[bool, typer.Option("-T", "--no-TTY", "--no-tty", help="No terminal, even if this is one.")]
Workdir = Annotated[str, typer.Option("-w", "--workdir", metavar="PATH", help="Working directory in the container.")]
Interactive = Annotated[bool, typer.Option("-i", "--interactive/--no-interactive", hidden=True)]
Tty = Annotated[bool, typer.Option("-t", "--tty", hidden=True)]

# Docker's flags take a value, and ours cannot.
_FLAGS_WITH_VALUES = {"--interactive=false": "--no-interactive", "--interactive=true": "--interactive"}


class ProgramCommand(Command):
    """Passes every word after the service's name to the program."""

    def parse_args(self, ctx: Context, args: list[str]) -> list[str]:
        """Parses the arguments after rewriting the leading flags; options end at the first positional one."""
        ctx.allow_interspersed_args = False
        with_value = {name for param in self.params if not getattr(param, "is_flag", True) for name in param.opts}
        words, at = list(args), 0
        while at < len(words) and words[at].startswith("-"):
            words[at] = _FLAGS_WITH_VALUES.get(words[at], words[at])
            at += 2 if words[at] in with_value else 1
        return super().parse_args(ctx, words)


@command("exec", cls=ProgramCommand, may_be_empty=("program",))
def exec_(
    app: App,
    *,
    name: ServiceName,
    program: Annotated[tuple[str, ...], typer.Argument(metavar="COMMAND...")],
    detach: Detach = False,
    env: Variables = (),
    index: Annotated[int, options.number("--index", "Which replica, from 1.  [default: the first]", max=10**4)] = 0,
    no_tty: NoTty = False,
    user: User = "",
    workdir: Workdir = "",
    interactive: Interactive = True,
    tty: Tty = False,
) -> int:
    """Run a command in a running service, and exit with its status.

    It gets this command's stdin, and a terminal if stdin and stdout are one. Policies on users apply to -u.

    \b
    cloudlessctl compose exec web sh
    cloudlessctl compose exec -u www-data app php occ status
    cloudlessctl compose exec -T db pg_dump -U postgres > dump.sql
    """
    project = Project.of(app)
    service = project.service(name)
    wake(app, service.workload)
    replicas = project.replicas(service)
    replica = next((item for item in (replicas[index - 1 : index] if index else replicas) if runs(service, item)), None)
    if replica is None:
        what = f"the service {name!r} is not running" + (f" replica number {index}" if index else "")
        raise FailedPrecondition(what, reason="ServiceNotRunning", remedy="`cloudlessctl compose ps -a` shows why")
    extras = session_pb2.ExecOptions(user=user, working_dir=workdir, env=variables(app, env), detach=detach)
    terminal = has_terminal() and not (no_tty or detach)
    words = without_separator(program)
    return execute(app, replica, service.container, words, extras, interactive=interactive and not detach, tty=terminal)


def without_separator(program: Sequence[str]) -> Sequence[str]:
    """Returns the command's words without a leading `--`."""
    return program[1:] if program and program[0] == "--" else program


def has_terminal() -> bool:
    """Returns whether both stdin and stdout are terminals."""
    return sys.stdin.isatty() and sys.stdout.isatty()


def variables(app: App, texts: Sequence[str]) -> dict[str, str]:
    """Parses `NAME[=VALUE]` flags. A name alone takes its value from this command's environment, if it is set there."""
    found = {}
    for name, equals, value in (text.partition("=") for text in texts):
        if not name:
            raise usage("-e: a variable has no name", "write -e NAME=VALUE")
        if equals or name in app.environment:
            found[name] = value if equals else app.environment[name]
    return found
