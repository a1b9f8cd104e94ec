"""Implements `join`, which prints a shell command that installs the agent and joins a machine to the fabric."""

import io
import sys
from typing import Annotated, Final, Literal

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.core.nodes import own_machines
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.machine import published_ports
from cloudless.ctl.commands.token import Labels, NewIdentity, Region, Zone, request_for
from cloudless.ctl.commands.upgrade import supply, upload
from cloudless.ctl.output import formats
from cloudless.ctl.output.times import instant
from cloudless.ctl.resources.node.resource import exact_node
from cloudless.ctl.terminal import questions, terminal
from cloudless.errors import CloudlessError, FailedPrecondition, NotFound
from cloudless.identity.join_line import LINUX, MACOS, WINDOWS, lines_for
from cloudless.release.join_limits import check_reachable, limits_of
from cloudless.release.metadata import ARCHITECTURES, this_architecture

_BORDER_MODULES: Final = 2  # the standard asks for 4; readers manage with less, and terminals are small
_PLACES: Final = {MACOS: "on a Mac, in Terminal", WINDOWS: "on Windows, in PowerShell"}
_USUAL_ARCHITECTURE: Final = {MACOS: "arm64", WINDOWS: "amd64"}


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
    own: Annotated[
        bool | None,
        typer.Option(
            "--own/--no-own",
            help="The machine is yours: see `node own`.  [default: yes with --dedicated; otherwise a terminal asks]",
        ),
    ] = None,
    user: Annotated[
        bool, typer.Option("--user", help="Install for the user who runs the command, even if that user has sudo.")
    ] = False,
    new_identity: NewIdentity = False,
    system: Annotated[
        Literal["linux", "macos", "windows"] | None,
        typer.Option("--system", help="Print only the command for this system. Android counts as linux."),
    ] = None,
    arch: Annotated[
        Literal["amd64", "arm64"] | None,
        typer.Option("--arch", help="The machine's architecture.  [default: this computer's; arm64 for macos]"),
    ] = None,
    format: options.DataOutput = "table",
) -> None:
    """Print a shell command that joins a machine to the fabric as a node.

    Run the command on that machine. It admits one node, named NODE or, by default, after its host name. It
    downloads the fabric's release with curl or wget, and verifies it. On a terminal, the command is also shown as a QR
    code. For a machine that you reach over SSH, `machine add` is simpler.

    If the fabric lacks a release for the architecture, this computer first builds and uploads one. That needs the
    fabric's release key and version. A Raspberry Pi or a phone needs --arch arm64.

    The command works until the coordinator restarts. With a --ttl above 1h, you get a longer one that outlasts that.

    The command picks the best way that the device has: containers as root, containers without root, images under
    proot if the owner agrees, or only processes and modules. It also works in Termux.

    A terminal also shows a command for macOS and one for Windows, which create a Linux guest and join it. All three
    share one token. A pipe gets only the command for Linux, or that of --system.

    \b
    cloudlessctl join
    cloudlessctl join pi-1 --arch arm64 --zone garage
    cloudlessctl join desk --own | ssh desk sh

    The command's secret and the token pass through pipes, so no process listing shows them. The command starts with
    a space, which keeps it out of most shell histories (HISTCONTROL=ignorespace, HIST_IGNORE_SPACE).
    """
    from cloudless.core.rules.validation import validate_name

    for violation in validate_name(node, "node") if node else ():
        raise usage(violation.message, violation.remedy)
    if archive and system in _PLACES:
        raise usage("--archive works only for Linux", "leave out --archive")
    if user and system in _PLACES:
        raise usage("--user works only for Linux: a Mac or a PC runs the agent in a guest", "leave out --user")
    request = request_for(node or "*", region=region, zone=zone, labels=labels, ttl=ttl, uses=1)
    if own is None and own_machines.OWN_LABEL not in request.labels:
        own = dedicated or _ask_if_own(app)
    if own is not None:
        request.labels.update(own_machines.label_for(own=own))
    if not archive:
        asked = arch or _USUAL_ARCHITECTURE.get(system or LINUX)
        _supply_release(app, asked or this_architecture(), is_required=asked is not None)
    answer = rpc.CreateToken(app.client, request)
    lines = lines_for(answer, node=node, archive=archive, dedicated=dedicated, user=user, new_identity=new_identity)
    if system and system not in lines:  # the fabric has lost its release since the check above
        raise FailedPrecondition("the fabric has no release for new devices", remedy="run this again")
    line = lines[system or LINUX]
    if node:
        _warn_if_taken(app, node, is_new_device=new_identity)
    published_ports.warn(app, "the new device", labels)
    for limit in () if archive else limits_of(answer.download):
        app.note(f"# {limit}")
    if format != "table":
        formats.print_data(app, format, {"command": line, "commands": lines, "token": formats.plain(answer.token)})
        return
    restart = ", or the coordinator's next start" if answer.invitation.path else ""
    app.note(f"# run this on the new machine, once, until {instant(answer.token.expires_at_ms)}{restart}:")
    app.print(line)
    if not sys.stdout.isatty() or system in _PLACES:
        return
    app.note(qr_code(line, columns=terminal.size()[0]))
    for other, place in _PLACES.items():
        if other in lines and not system:
            app.note(f"\n# or {place}:\n{lines[other]}")


def _ask_if_own(app: App) -> bool | None:
    """Returns the user's answer, or None without a terminal. In a pipe, ssh may be asking for a password."""
    if not (sys.stdin.isatty() and sys.stdout.isatty()):
        return None
    return questions.agrees(app, f"{own_machines.question('the new node')} Type yes or no.")


def _warn_if_taken(app: App, node: str, *, is_new_device: bool) -> None:
    """Warns if the node exists. The command is still of use to install it again, or once it has been removed."""
    try:
        exact_node(app, node)
    except NotFound:
        return
    where = "only after you have removed it" if is_new_device else "only on that device"
    app.note(f"warning: node/{node} exists, so this command works {where}\nhint: give a new device another name")


def _supply_release(app: App, architecture: str, *, is_required: bool) -> None:
    """Gives the fabric a release for the architecture, if it can. Raises CloudlessError if it cannot, unless the
    architecture is only a default and the fabric has a release for another."""
    upload.restore_lost(app)
    served = {
        arch for release in upload.current_releases(app, only_stored=True) for arch in supply.architectures_of(release)
    }
    if architecture in served or (served and architecture not in ARCHITECTURES):
        return
    try:
        check_reachable(rpc.ListCoordinators(app.client, control_pb2.ListCoordinatorsRequest()).api_addresses)
        supply.add_architectures(app, [architecture], upload.current_releases(app))
    except (CloudlessError, OSError) as error:
        if served and not is_required:
            app.note(f"warning: the fabric has a release only for {', '.join(served)}, because {error}")
        elif isinstance(error, FailedPrecondition) and error.reason != "FabricOnLoopback":
            what = f"the fabric has no release that a new {architecture} device could install: {error.message}"
            raise FailedPrecondition(what, reason=error.reason, remedy=error.remedy) from None
        else:
            raise


def qr_code(text: str, *, columns: int) -> str:
    """Returns the text as a QR code of half blocks, or a message if the terminal is too narrow."""
    import segno

    code = segno.make_qr(text, error="l", boost_error=False)
    width = code.symbol_size(border=_BORDER_MODULES)[0]
    if width > columns:
        return f"# widen the terminal to {width} columns to see it as a QR code"
    drawn = io.StringIO()
    code.terminal(drawn, border=_BORDER_MODULES, compact=True)
    return drawn.getvalue().rstrip("\n")
