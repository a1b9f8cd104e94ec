"""Implements the commands of `cloudless-host`. Each returns its exit status, and raises CloudlessError and OSError."""

import re
import secrets
import socket
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import Final

import psutil

from cloudless.errors import CloudlessError, DeadlineExceeded, FailedPrecondition, NotFound
from cloudless.host_program import service
from cloudless.host_program.guest import AGAIN, AGENT, NOT_ISOLATED, RUNNING, SETTINGS, STOPPED, Guest
from cloudless.host_program.home import Installation
from cloudless.host_program.programs import answer_to, run_visibly, say
from cloudless.host_program.report import power
from cloudless.host_program.system import System
from cloudless.identity.join_line import Download, line_for

_SERVICE_TIMEOUT_S: Final = 300
_NAME_LENGTH_MAX: Final = 63
_HAND_MADE: Final = "cloudless"  # the usual name of a guest that its owner has set up


def node_name(host_name: str) -> str:
    """Returns a valid name of a node for a host's name, such as `Anna's MacBook.local`."""
    label = re.sub(r"[^a-z0-9]+", "-", host_name.partition(".")[0].lower().replace("'", ""))
    return label[:_NAME_LENGTH_MAX].strip("-") or "laptop"


def join(system: System, *, jwt: str, download: Download, node: str, dedicated: bool, new_identity: bool) -> int:
    """Creates the guest unless it exists, and runs the join command for Linux in it. It can be repeated."""
    installation = system.home.installation() or Installation(guest=f"cloudless-{secrets.token_hex(4)}")
    guest = system.guest(installation.guest)
    system.write_launcher()
    guest.require_tool()
    system.home.save_installation(installation)
    names = guest.names()
    if _HAND_MADE in names:
        say(f"warning: the guest '{_HAND_MADE}' is left alone. If it is a node, it may see your files: remove it.")
    _warn_of_unrecorded(names, own=guest.name)
    if guest.name not in names:
        say(f"Creating the Linux guest {guest.name}. This downloads Debian, and takes some minutes.")
        guest.create()
    node = node or installation.node or node_name(socket.gethostname())
    line = line_for(jwt, node=node, dedicated=dedicated, new_identity=new_identity, download=download)
    remedy = f"{AGAIN}; `{system.typed} uninstall` removes the guest"
    with _started(system, guest):
        run_visibly(guest.command("sh"), stdin=f"{line}\n".encode(), failure="the guest has not joined", remedy=remedy)
    system.home.save_installation(replace(installation, node=node))
    say(f"This computer is now lent as the node {node} while you are logged in. Its guest has none of your files.")
    say(f"To see or change what it lends, pause it, or remove it: {system.typed} --help")
    say(f"Where a message names cloudless-agent, run {system.typed} instead.")
    for warning in guest.warnings():
        say(f"warning: {warning}")
    return 0


@contextmanager
def _started(system: System, guest: Guest) -> Iterator[None]:
    """Repairs and starts the guest and the service. If that or the block fails, they stop again, unless the computer
    was lent before: an earlier fabric must not get it back because the line of another has failed."""
    was_lent = service.process_of(system.home) is not None and not service.refusal_in(system.home)
    try:
        if not was_lent:
            _stop_service(system)  # after a refusal, it would stop the guest in the middle of the repair
        say("Preparing the guest")
        guest.prepare()
        guest.check_isolation()
        _start_service(system)
        yield
    except BaseException as error:
        if not was_lent or getattr(error, "reason", "") == NOT_ISOLATED:
            with suppress(CloudlessError, OSError):
                _stop_service(system)
                guest.stop()
                say("The guest is stopped.")
        raise


def _warn_of_unrecorded(names: Sequence[str], *, own: str) -> None:
    """Warns about each other guest whose name looks like that of an earlier join."""
    for name in names:
        if name != own and re.fullmatch(r"cloudless-[0-9a-f]{8}", name):
            say(f"warning: {name} looks like the guest of an earlier join, and may still work for its fabric.")
            say("This program has no record of it. To remove it with its data, use limactl delete or wsl --unregister.")


def status(system: System) -> int:
    """Prints the state of the guest, the service and the agent. Returns 1 unless all three run."""
    guest = guest_of(system)
    guest_state = guest.state()
    state = system.home.service_state().get("state") if service.process_of(system.home) else None
    source, charge_percent = power()
    say(f"guest    {guest.name}, {guest_state}")
    say(f"power    {source}" + (f", {charge_percent} %" if charge_percent >= 0 else ""))
    if state == service.REPORTING:
        say("service  reporting to the guest")
    else:
        say(f"service  not reporting, so the node takes no work: {state or f'to start it, run `{system.typed} start`'}")
    for warning in guest.warnings():
        say(f"warning: {warning}")
    if guest_state != RUNNING:
        return 1
    if opening := service.opening_of(guest):
        say(f"problem: {opening}")
        return 1
    return int(agent(system, ["owner", "status"]) != 0 or state != service.REPORTING)


def agent(system: System, words: Sequence[str]) -> int:
    """Runs a command of `cloudless-agent` in the guest."""
    guest = guest_of(system)
    if (state := guest.state()) == STOPPED:
        raise FailedPrecondition("the guest is stopped, so nothing is lent", remedy=f"run `{system.typed} start`")
    if state != RUNNING:
        remedy = f"`{system.typed} stop` ends it, and `{system.typed} start` repairs it"
        raise FailedPrecondition(f"the guest is {state}, and may still work", remedy=remedy)
    if guest.output_of(f"[ -x {AGENT} ] || echo missing"):
        raise FailedPrecondition("the guest has not joined a fabric", remedy=AGAIN)
    command = guest.command(AGENT, words[0], "--config", SETTINGS, *words[1:])
    return subprocess.run(command, stdin=subprocess.DEVNULL).returncode


def start(system: System) -> int:
    """Starts the guest, now and at each login."""
    with _started(system, guest_of(system)):
        say("The guest is running, and starts at each login.")
    return 0


def stop(system: System) -> int:
    """Stops the service and the guest, which keeps its data."""
    _stop_service(system)  # first, because that needs neither Lima nor WSL
    guest_of(system).stop()
    say(f"The guest is stopped, and keeps its data. It starts again with `{system.typed} start`.")
    return 0


def uninstall(system: System, *, yes: bool) -> int:
    """Deletes the guest, after the owner has agreed, and then this program."""
    installation = system.home.installation()
    guest = system.guest(installation.guest) if installation else None
    names = guest.names() if guest else []
    _warn_of_unrecorded(names, own=guest.name if guest else "")
    if guest and guest.name not in names:
        guest = None
    if (guest or any(system.home.disk.glob("*"))) and not yes:  # a disk outlasts a reset of WSL
        say("This deletes the guest with all data in it: volumes, stored objects and unfinished work.")
        say("The fabric may have no other copy. To move them first, its admin runs `cloudlessctl drain NODE`.")
        if answer_to("Type yes to delete the guest:") != "yes":
            raise FailedPrecondition("nothing was removed", remedy="--yes skips this question")
    _stop_service(system)
    if guest:
        guest.delete()
    system.remove_files()
    say("Cloudless is removed from this computer. Lima or WSL stays installed.")
    if installation and installation.node:
        say(f"To remove the node from the fabric, its admin runs: cloudlessctl node remove {installation.node}")
    return 0


def guest_of(system: System) -> Guest:
    """Returns the guest that this program has created. Raises NotFound."""
    if installation := system.home.installation():
        guest = system.guest(installation.guest)
        if guest.name in guest.names():
            return guest
    raise NotFound("this computer has no guest", remedy="run the command that `cloudlessctl join` prints for it")


def _start_service(system: System) -> None:
    """Starts the service again, and waits for its first report."""
    _stop_service(system)
    system.enable_service()
    deadline_s = time.monotonic() + _SERVICE_TIMEOUT_S
    while (state := system.home.service_state().get("state")) != service.REPORTING:
        if cause := service.refusal_in(system.home):
            raise FailedPrecondition(cause, reason=NOT_ISOLATED)
        if time.monotonic() > deadline_s:
            what = f"the service does not report to the guest: {state or 'it has not started'}"
            raise DeadlineExceeded(what, remedy=f"see {system.home.log}")
        time.sleep(0.2)


def _stop_service(system: System) -> None:
    """Disables the service, kills its process, and clears its saved state."""
    system.disable_service()
    if process := service.process_of(system.home):
        with suppress(psutil.NoSuchProcess):
            process.kill()
        psutil.wait_procs([process], timeout=10)
    system.home.save_service_state({})
