"""`python -m cloudless.testing.durability.restore_crashes SOURCE DIR`: kills a restore at each of its steps, then
retries it.

SOURCE is a backup, or the data directory of a surviving coordinator for quorum recovery.

A step is any file operation that the interpreter reports to its audit hooks: open, rename, remove or mkdir. The process
exits abruptly, as under kill -9, before each step in turn, and the next start must reach the same result as an
uninterrupted one. Prints the number of steps, or the failure.
"""

from __future__ import annotations

import dataclasses
import os
import shutil
import sys
from pathlib import Path

from cloudless.backups.control_plane import file_format as backup
from cloudless.backups.control_plane import recovery
from cloudless.config import CoordinatorConfig, IdentityConfig
from cloudless.coordinator.backup import quorum_recovery, restore
from cloudless.coordinator.fsm import snapshot as states
from cloudless.coordinator.wal.files import OsFilesystem
from cloudless.coordinator.wal.snapshots import Snapshots

DOMAIN = "fabric.example"
KILLED = 9
_FILES = frozenset({"os.rename", "os.remove", "os.rmdir", "os.mkdir", "os.truncate", "shutil.rmtree"})
FOUND = ["ca", "log", "restored-at", "restored.json", "tokens.key"]


def run(work: object, argument: CoordinatorConfig, *, kill_before: int = 0) -> int:
    """Runs `work(argument)` in a child process, and returns its exit status."""
    child = os.fork()
    if child:
        return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    steps = 0

    def audit(event: str, arguments: tuple[object, ...]) -> None:
        nonlocal steps
        writes = event == "open" and isinstance(arguments[2], int) and arguments[2] & (os.O_WRONLY | os.O_RDWR)
        if event in _FILES or writes:
            steps += 1
            if steps == kill_before:
                os._exit(KILLED)

    sys.addaudithook(audit)
    try:
        assert callable(work)
        work(argument)
    except BaseException as error:
        sys.stdout.write(f"killed before step {kill_before}: {error!r}\n")
        sys.stdout.flush()
        os._exit(1)
    os._exit(0)


def check(config: CoordinatorConfig) -> None:
    """Starts after the crash, and checks that the data is complete and has no leftovers."""
    info = restore.restore_if_asked(config)
    assert info is not None
    found = sorted(path.name for path in config.data_dir.iterdir() if not path.name.startswith(quorum_recovery.LEFT))
    assert found == FOUND, found
    (stored,) = Snapshots(OsFilesystem(), config.data_dir / "log" / "snapshots").good()
    state, index, term = states.decode(stored.body)
    assert (index, term) == (stored.index, stored.term) == (info.index + restore.REVISION_GAP, info.term)
    assert states.state_hash(state) == info.state_hash
    assert restore.restore_if_asked(config) == info, "repeat until the last step completes"


def prepare(source: Path, data_dir: Path) -> CoordinatorConfig:
    if source.is_dir():
        shutil.copytree(source, data_dir)
        recovery.ask(data_dir)
    else:
        backup.place(source, data_dir)
    return CoordinatorConfig(data_dir=data_dir, identity=IdentityConfig(trust_domain=DOMAIN))


def main(source: Path, directory: Path) -> None:
    check(prepare(source, directory / "whole"))  # in this process, so that each fork finds the codecs built
    for step in range(1, 10_000):
        config = prepare(source, directory / f"{step:04d}")
        code = run(restore.restore_if_asked, config, kill_before=step)
        if code not in (0, KILLED) or run(check, dataclasses.replace(config)) != 0:
            raise SystemExit(1)
        if code == 0:
            sys.stdout.write(f"{step - 1}\n")
            return


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]))
