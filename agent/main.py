"""Implements `cloudless-agent`, which builds the agent and runs it until it is stopped.

SIGTERM and SIGINT stop it gracefully: it notifies the coordinator, and workloads keep running. SIGTERM also leaves a
`stand_in`. SIGHUP reloads the owner's terms. `cloudless-agent owner` and `doctor` are separate programs.

Exit codes: 0 graceful shutdown; 1 failure; 2 invalid settings; 3 the metrics address is in use; 4 the data directory is
in use; 5 stored data is corrupt; 6 not admitted (the join token is missing or rejected). A restart can help after 1 and
3.
"""

import os

import cloudless.aio.interrupts  # noqa: F401 (imported for its side effect)

# gRPC reads this once, on import. Its own log lines would be mixed into the JSON log.
os.environ.setdefault("GRPC_VERBOSITY", "NONE")
# Otherwise gRPC restarts its threads in a child between fork and exec, where they crash or break our connections.
os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"

import asyncio
import contextlib
import fcntl
import gc
import signal
import sys
import threading
from collections.abc import Sequence
from typing import Final, TextIO

from cloudless.host import extras, function_annotations
from cloudless.host.deferred_imports import deferred

# Imported for protobuf without its C extension, for error pages of metrics, for hints on misspelt names, for shutil's
# archives, for the owner's hours, for the S3 calls that child processes make, and for `cp` and `network doctor`.
_RARELY_USED: Final = (
    "google.protobuf.internal.python_message",
    "html",
    "difflib",
    "bz2",
    "lzma",
    "zoneinfo",
    "cloudless.s3.xml_documents",
    "cloudless.agent.channels.cp",
    "cloudless.agent.channels.diagnostics",
    "cloudless.agent.volumes.mirror",
)

# If they are installed, structlog imports rich and greenlet (5 MiB), and cryptography imports bcrypt for SSH keys.
with (
    extras.required("agent"),
    extras.hidden("rich", "greenlet", "bcrypt"),
    deferred(*_RARELY_USED),
    function_annotations.dropped(),
):
    from cloudless.agent.assembly import Agent
    from cloudless.agent.identity import enrollment
    from cloudless.agent.owner import terms_file
    from cloudless.config import AgentConfig, load
    from cloudless.errors import (
        AlreadyExists,
        CloudlessError,
        Corrupt,
        FailedPrecondition,
        InvalidArgument,
        PermissionDenied,
        Unauthenticated,
    )
    from cloudless.host import linux, malloc_tuning
    from cloudless.host.file_errors import explained
    from cloudless.observe import exporting
    from cloudless.observe import log as logging_setup

PROGRAM: Final = "cloudless-agent"
ABOUT: Final = (
    "The Cloudless agent: connects this device to a fabric and runs the replicas assigned to it. To change the "
    "owner's terms while it runs, see `cloudless-agent owner --help`. To diagnose the device, run `cloudless-agent "
    "doctor`. To make a clone a new node, see `cloudless-agent new-identity --help`."
)
EXIT_FAILED: Final = 1
EXIT_SETTINGS: Final = 2
EXIT_ADDRESS_IN_USE: Final = 3
EXIT_DIRECTORY_IN_USE: Final = 4
EXIT_DAMAGED: Final = 5
EXIT_NOT_ADMITTED: Final = 6


def _check(config: AgentConfig) -> None:
    """Checks the rules that span settings, and the owner's file, for --check-config. Raises InvalidArgument."""
    terms_file.check(config.owner)
    terms_file.read_terms(config.owner, terms_file.terms_file(config))
    enrollment.node_name(config)


def lock_data_directory(config: AgentConfig) -> TextIO:
    """Creates the data directory (mode 0700) and returns its lock file, locked while open. Raises
    FailedPrecondition."""
    try:
        config.data_dir.mkdir(parents=True, exist_ok=True)
        config.data_dir.chmod(0o700)
        lock = open(config.data_dir / "lock", "a+")  # noqa: SIM115 (held until the process ends)
    except OSError as error:
        raise FailedPrecondition(
            f"cannot use {config.data_dir}: {error.strerror}", reason="DataFolderUnusable", remedy="set data_dir"
        ) from None
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError:
        lock.close()
        raise FailedPrecondition(
            f"another agent uses {config.data_dir}",
            reason="AlreadyRunning",
            remedy="stop it, or give this agent a separate data_dir",
        ) from None
    return lock


def _require_threads() -> None:
    """Raises FailedPrecondition if no thread can start. The C library tries `clone` only if `clone3` is denied as
    unknown."""
    try:
        threading.Thread(target=int).start()
    except RuntimeError:
        raise FailedPrecondition(
            "cannot start a thread: the system call clone3 is denied, or the limit of processes is reached",
            reason="FeatureMissing",
            remedy="allow clone3 in the seccomp profile, or raise that limit",
        ) from None


async def _run(config: AgentConfig) -> None:
    """Runs an agent with handlers for SIGTERM, SIGINT and SIGHUP, and explains known OS errors."""
    agent = Agent(config)
    loop = asyncio.get_running_loop()
    loop.add_signal_handler(signal.SIGTERM, agent.stop_for_restart)
    loop.add_signal_handler(signal.SIGINT, agent.stop)
    loop.add_signal_handler(signal.SIGHUP, agent.reload)
    try:
        with contextlib.suppress(asyncio.CancelledError):
            await agent.run()
    except OSError as error:
        if (said := explained(error)) is None:
            raise
        # A restart may help, but the error's own class would give the exit code for bad settings or refused admission.
        raise FailedPrecondition(said.message, reason=said.reason, remedy=said.remedy) from error


def exit_code(error: CloudlessError) -> int:
    """Returns the agent's exit status for the error, by its reason or else by its class."""
    by_reason = {
        "PortInUse": EXIT_ADDRESS_IN_USE,
        "AlreadyRunning": EXIT_DIRECTORY_IN_USE,
        "NotEnrolled": EXIT_NOT_ADMITTED,
    }
    if error.reason in by_reason:
        return by_reason[error.reason]
    if isinstance(error, Unauthenticated | PermissionDenied | AlreadyExists):
        return EXIT_NOT_ADMITTED
    if isinstance(error, Corrupt):
        return EXIT_DAMAGED
    return EXIT_SETTINGS if isinstance(error, InvalidArgument) else EXIT_FAILED


def main(argv: Sequence[str] | None = None) -> int:
    """Runs the agent or one of its subcommands, and returns the exit code. `argv` defaults to the command line."""
    arguments = sys.argv[1:] if argv is None else list(argv)
    if arguments[:1] == ["owner"]:
        from cloudless.agent.cli import owner

        return owner.main(arguments[1:])
    if arguments[:1] == ["doctor"]:
        from cloudless.agent.cli import doctor

        return doctor.main(arguments[1:])
    if arguments[:1] == ["new-identity"]:
        from cloudless.agent import new_identity

        return new_identity.main(arguments[1:])
    try:
        config = load(AgentConfig, PROGRAM, arguments, os.environ, about=ABOUT, check=_check)
        terms_file.check(config.owner)
        logging_setup.configure(config.log, "agent")
        malloc_tuning.limit_arenas()
        linux.keep_selinux_domain()
        # With the first image pull, httpx would import its command line: click, rich and pygments, or 5 MiB.
        with lock_data_directory(config), extras.hidden("httpx._main"):
            if os.geteuid() != 0:
                from cloudless.agent.rootless import mode

                config = mode.start(config)
            _require_threads()  # not earlier: only a process with one thread can enter a user namespace
            flush_traces = exporting.configure(config.tracing, PROGRAM, os.environ, instance=config.node_name)
            try:
                asyncio.run(_run(config))
            finally:
                flush_traces()
    except CloudlessError as error:
        sys.stderr.write(f"{PROGRAM}: {error.reason}: {error}\n")
        return exit_code(error)
    finally:
        # At exit, gRPC waits two seconds for objects that are still alive, including those in reference cycles.
        gc.collect()
    return 0


if __name__ == "__main__":
    sys.exit(main())
