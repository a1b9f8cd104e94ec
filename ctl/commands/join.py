"""`join`: prints a shell command that installs the agent and joins a machine to the fabric."""

from __future__ import annotations

import io
import sys
from typing import Annotated, Final

import typer

from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.token import Labels, NewIdentity, Region, Zone, make
from cloudless.ctl.output import formats
from cloudless.ctl.output.times import instant
from cloudless.ctl.terminal import terminal
from cloudless.identity.join_line import line_for

_BORDER_MODULES: Final = 2  # the standard asks for 4; readers manage with less, and terminals are small


@command("join")
def join(
    app: App,
    *,
    node: Annotated[str, typer.Argument(metavar="[NODE]")] = "",
    region: Region = "",
    zone: Zone = "",
    labels: Labels = (),
    ttl: Annotated[str, typer.Option("--ttl", metavar="DURATION", help="Lifetime of the join token.")] = "15m",
    archive: Annotated[
        str,
        typer.Option("--archive", metavar="URL", help="Install this .tar.gz of the source tree instead of a release."),
    ] = "",
    dedicated: Annotated[
        bool,
        typer.Option(
            "--dedicated", help="The machine is the fabric's own, not lent: `app grant` needs no consent there."
        ),
    ] = False,
    user: Annotated[
        bool, typer.Option("--user", help="Install for the user who runs the command, even if that user has sudo.")
    ] = False,
    new_identity: NewIdentity = False,
    format: options.DataOutput = "table",
) -> None:
    """Print a shell command that joins a machine to the fabric as a node.

    Run the command on that machine. It admits one node, named NODE or, by default, after its host name. It
    downloads the fabric's release with curl or wget, and checks it against a digest. If the fabric has no release, the
    source tree must be in the directory `cloudless` on that machine. On a terminal, the command is also shown as a QR
    code. For a machine that you reach over SSH, `machine add` is simpler.

    The command picks the best way that the device has: containers as root, containers without root, images under
    proot if the owner agrees, or only processes and modules. It also works in Termux.

    \b
    cloudlessctl join pi-1 --zone garage
    cloudlessctl join pi-1 | ssh pi-1 sh

    The token reaches the installer through a pipe, so it does not appear in process listings. The command starts with
    a space, which keeps it out of most shell histories (HISTCONTROL=ignorespace, HIST_IGNORE_SPACE).
    """
    from cloudless.core.rules.validation import validate_name

    for violation in validate_name(node, "node") if node else ():
        raise usage(violation.message, violation.remedy)
    answer = make(app, node or "*", region=region, zone=zone, labels=labels, ttl=ttl, uses=1)
    line = line_for(
        answer.jwt,
        node=node,
        archive=archive,
        dedicated=dedicated,
        user=user,
        new_identity=new_identity,
        download=answer.download,
    )
    if format != "table":
        formats.print_data(app, format, {"command": line, "token": formats.plain(answer.token)})
        return
    app.note(f"# run this on the new machine, once, until {instant(answer.token.expires_at_ms)}:")
    app.print(line)
    if sys.stdout.isatty():
        app.note(qr_code(line, columns=terminal.size()[0]))


def qr_code(text: str, *, columns: int) -> str:
    """The text as a QR code of half blocks, or a message if the terminal is too narrow."""
    import segno

    code = segno.make_qr(text, error="l", boost_error=False)
    width = code.symbol_size(border=_BORDER_MODULES)[0]
    if width > columns:
        return f"# widen the terminal to {width} columns to see it as a QR code"
    drawn = io.StringIO()
    code.terminal(drawn, border=_BORDER_MODULES, compact=True)
    return drawn.getvalue().rstrip("\n")
