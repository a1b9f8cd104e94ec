"""Implements `cloudless-agent new-identity`, which makes this device forget its node, so that it can join as a new
one."""

import asyncio
import contextlib
import fcntl
import os
import sys
from collections.abc import Iterator, Sequence
from typing import Final

from cloudless.agent import purge
from cloudless.agent.cli.doctor import ask_all, known_addresses
from cloudless.agent.identity.enrollment import identity_directory
from cloudless.agent.volumes import renaming
from cloudless.agent.volumes.store import VolumeStore
from cloudless.config import AgentConfig, load
from cloudless.errors import CloudlessError, FailedPrecondition, NotFound
from cloudless.host.files import sync_directory
from cloudless.host.trees import remove_tree
from cloudless.identity import credentials as stored

_PROGRAM: Final = "cloudless-agent new-identity"
_ABOUT: Final = (
    "Forgets this device's node, so that it can join as a new one: for a clone, a removed node or another fabric. It "
    "removes the device's containers and images, and keeps its volumes, which the fabric then lists as Unclaimed. Stop "
    "the agent first, and pass --yes; --check only reports an obstacle. On an installed machine, run the command that "
    "`cloudlessctl join NAME --new-identity` prints instead, which does all of it."
)
_SWITCHES: Final = ("--yes", "--check")
_GONE: Final = ("NodeRemoved", "CertificateSuperseded")


async def was_removed(config: AgentConfig) -> bool:
    """Returns whether the fabric says that the device's node is gone. Otherwise its original may still exist."""
    try:
        known = stored.load(identity_directory(config))
    except NotFound:
        return True
    answers = (await ask_all(known_addresses(config), known)).values()
    return any(error is not None and error.reason in _GONE for error in answers)


def refuse_cloned_coordinator(config: AgentConfig) -> None:
    """Raises FailedPrecondition if the device also has a coordinator: two with one identity would both accept
    writes."""
    directory = config.data_dir.with_name("coordinator")
    if (directory / "ca").exists():
        raise FailedPrecondition(
            f"this device also has a coordinator, in {directory}, which must not run twice or stay in another fabric",
            reason="CoordinatorCloned",
            remedy=f"if it is a clone, run `systemctl disable --now cloudless-coordinator`, delete {directory}/, which "
            "has the fabric's keys, and repeat this. If it is the original, first remove its node from the fabric",
        )


def forget(config: AgentConfig, *, is_copy: bool, arguments: Sequence[str]) -> list[str]:
    """Removes the device's replicas, journal and identity, and returns the volumes that are kept.

    It is safe to repeat after an interruption, because the identity goes last. Raises FailedPrecondition, OSError.
    """
    directory, store = identity_directory(config), VolumeStore(config.data_dir)
    if purge.main(["--yes", "--keep-chunks", *arguments]):
        raise FailedPrecondition("the replicas of the former node could not be removed", reason="PurgeFailed")
    kept = [store.describe(uid) for uid in store.uids()]
    if is_copy and kept:  # the volumes of a removed node keep their uids, by which the fabric knows them again
        kept = renaming.rename_all(store, plan_directory=directory, salt=os.urandom(16))
    remove_tree(config.data_dir / "journal", ignore_errors=True)
    if directory.exists():
        doomed = directory.with_name(".identity.forgotten")
        remove_tree(doomed, ignore_errors=True)
        directory.rename(doomed)
        sync_directory(config.data_dir)
        remove_tree(doomed)
    return kept


@contextlib.contextmanager
def _agent_stopped(config: AgentConfig) -> Iterator[None]:
    """Holds the data directory's lock during the block, and raises if an agent has it."""
    with (config.data_dir / "lock").open("a+") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            what = f"an agent uses {config.data_dir}"
            raise FailedPrecondition(what, reason="AlreadyRunning", remedy="stop it first") from None
        yield


def main(argv: Sequence[str]) -> int:
    """Forgets the node's identity once confirmed, or only checks with `--check`; returns the status."""
    arguments = [arg for arg in argv if arg not in _SWITCHES]
    try:
        config = load(AgentConfig, _PROGRAM, arguments, os.environ, about=_ABOUT)
        if not set(argv) & set(_SWITCHES):
            sys.stderr.write(f"{_ABOUT}\n")
            return 2
        if not identity_directory(config).exists():
            sys.stdout.write("This device has no identity yet.\n")
            return 0
        is_copy = not asyncio.run(was_removed(config))
        if is_copy:
            refuse_cloned_coordinator(config)
        if "--check" in argv:
            return 0
        with _agent_stopped(config):
            kept = forget(config, is_copy=is_copy, arguments=arguments)
    except (CloudlessError, OSError) as error:
        sys.stderr.write(f"error: {error}\n")
        return getattr(error, "exit_code", 1)
    sys.stdout.write("This device has forgotten its node, and can join with a new token.\n")
    if kept:
        sys.stdout.write(f"warning: its copies of these volumes stay unused until you claim them: {', '.join(kept)}\n")
    return 0
