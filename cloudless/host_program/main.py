"""Lends this Mac or Windows PC to a Cloudless fabric, through a Linux guest that has none of its files."""

import argparse
import platform
import sys
from collections.abc import Sequence
from typing import Final
from urllib.parse import urlsplit

from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument, NotFound
from cloudless.host_program import commands
from cloudless.host_program.service import Service
from cloudless.host_program.system import PROGRAM, System
from cloudless.identity.join_line import Download

_OF_AGENT: Final = ("owner", "doctor")
_INPUT_BYTES_MAX: Final = 2**16
_EXAMPLES: Final = f"""examples:
  {PROGRAM} owner pause --for 2h
  {PROGRAM} owner set --share 0.5 --hours 22:00-06:00"""


def main() -> None:
    words = sys.argv[1:]
    try:
        if words and words[0] in _OF_AGENT:  # the agent has its own help
            sys.exit(commands.agent(this_system(), words))
        sys.exit(_run(_parser().parse_args(words)))
    except (CloudlessError, OSError) as error:
        sys.stderr.write(f"{PROGRAM}: {error}\n")
        sys.exit(getattr(error, "exit_code", 1))
    except KeyboardInterrupt:
        sys.exit(130)


def this_system() -> System:
    """Returns the Windows or macOS implementation, and raises FailedPrecondition on other systems."""
    if sys.platform == "win32":
        from cloudless.host_program.windows import Windows

        return Windows()
    if platform.system() == "Darwin":
        from cloudless.host_program.macos import MacOs

        return MacOs()
    raise FailedPrecondition("this program is for macOS and Windows", remedy="use the join command for Linux")


def _parser() -> argparse.ArgumentParser:
    layout = argparse.RawDescriptionHelpFormatter
    parser = argparse.ArgumentParser(PROGRAM, description=__doc__, epilog=_EXAMPLES, formatter_class=layout)
    add = parser.add_subparsers(dest="command", metavar="COMMAND", required=True).add_parser
    add("status", help="Show whether the guest runs, and what runs in it.")
    add("owner", help="Show or change what is lent, or pause.")
    add("doctor", help="Check the agent in the guest.")
    add("stop", help="Stop the guest and free its memory, also across logins.")
    add("start", help="Start the guest now and at each login.")
    uninstall = add("uninstall", help="Delete the guest with its data, and this program.")
    uninstall.add_argument("--yes", action="store_true", help="Do not ask.")
    # The join command and the login run these two, so the help leaves them out.
    add("service")
    join = add("join")
    join.add_argument("--sha256", required=True)
    join.add_argument("--name", default="")
    join.add_argument("--dedicated", action="store_true")
    join.add_argument("--new-identity", action="store_true")
    return parser


def _run(given: argparse.Namespace) -> int:
    """Runs the parsed join, service, uninstall, status, start or stop; returns its exit status."""
    system = this_system()
    if given.command == "join":
        jwt, download = invitation_in(sys.stdin.buffer.read(_INPUT_BYTES_MAX), sha256=given.sha256)
        return commands.join(
            system,
            jwt=jwt,
            download=download,
            node=given.name,
            dedicated=given.dedicated,
            new_identity=given.new_identity,
        )
    if given.command == "service":
        if not (installation := system.home.installation()):
            raise NotFound("this computer has no guest")
        Service(system, system.guest(installation.guest)).run()
    if given.command == "uninstall":
        return commands.uninstall(system, yes=given.yes)
    return {"status": commands.status, "start": commands.start, "stop": commands.stop}[given.command](system)


def invitation_in(data: bytes, *, sha256: str) -> tuple[str, Download]:
    """Returns the join token and the download from the two words of standard input. Raises InvalidArgument."""
    words: Sequence[str] = data.decode("ascii", errors="ignore").split()  # PowerShell may send a byte order mark
    if len(words) != 2 or not words[0].startswith("https://"):
        raise InvalidArgument("standard input lacks the address or the token", remedy="copy the whole join command")
    url = urlsplit(words[0])
    return words[1], Download(addresses=(url.netloc,), path=url.path, sha256=sha256)
