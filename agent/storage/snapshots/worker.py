"""Takes one snapshot of a bucket in its own process, so that its hashing and memory never harm the gateway.

Its standard input is a socket to the runner. It reads a `Job`, then sends `Request`s. Each message is a frame: its size
in 4 bytes, then MessagePack. It ends within a second of the runner.
"""

import contextlib
import os
import random
import socket
import threading
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, NoReturn

import msgspec

from cloudless.agent.storage.snapshots import retention
from cloudless.agent.storage.snapshots.copier import SOURCE_FAILED, Copier, Position, Range
from cloudless.backups.repository import object_list
from cloudless.backups.repository.about import About
from cloudless.backups.repository.object_list import Version
from cloudless.backups.repository.progress import Progress
from cloudless.backups.repository.repository import Repository
from cloudless.backups.repository.retries import RetryingObjects
from cloudless.errors import CloudlessError, Unavailable
from cloudless.s3 import probe
from cloudless.s3.endpoint import S3Directory, S3Location

_REPORT_INTERVAL_S: Final = 1.0


class Job(msgspec.Struct, kw_only=True):
    location: S3Location
    key: bytes
    about: About
    settings: bytes
    floor_id: int
    keep: int
    expire_before_ms: int


class Request(msgspec.Struct, kw_only=True):
    """Is a message from the worker. The runner answers `page`, `read` and `stored` with a result and an error text."""

    progress: Progress
    page: Position | None = None
    read: Sequence[Range] = ()
    stored: bool = False
    unreadable: int = 0  # with `stored`; `progress.message` then has one of the keys
    kept: int = 0  # it has finished
    failed: bool = False


def frame(message: object) -> bytes:
    """Encodes the message as MessagePack, prefixed with its length in four bytes."""
    data = msgspec.msgpack.encode(message)
    return len(data).to_bytes(4) + data


class _Runner:
    """Connects the worker to the runner, and implements `Source` through it."""

    def __init__(self) -> None:
        self.progress = Progress()
        self._socket = socket.socket(fileno=0)
        self._input, self._sending = self._socket.makefile("rb"), threading.Lock()

    def page(self, after: Position) -> tuple[list[Version], Position | None]:
        """Asks the parent process for the page of versions after the position, and the next position."""
        page: tuple[list[Version], Position | None] = self.ask(tuple[list[Version], Position | None], page=after)
        return page

    def read(self, ranges: Sequence[Range]) -> list[bytes | str]:
        return list(self.ask(list[Any], read=ranges))

    def ask(self, result_type: Any, **request: Any) -> Any:
        """Sends a request to the parent process and returns its result, or raises Unavailable."""
        self.send(**request)
        result, error = self.receive(tuple[msgspec.Raw, str])
        if error:
            raise Unavailable(error, reason=SOURCE_FAILED)
        return msgspec.msgpack.decode(result, type=result_type)

    def receive[T](self, message_type: type[T]) -> T:
        """Reads and decodes the next frame, and exits the process at the end of the input."""
        if not (size := int.from_bytes(self._input.read(4))):
            os._exit(1)
        return msgspec.msgpack.decode(self._input.read(size), type=message_type)

    def send(self, **request: Any) -> None:
        """Sends the request with the current progress to the parent process, under a lock."""
        with self._sending:
            self._socket.sendall(frame(Request(progress=self.progress, **request)))

    def keep_reporting(self) -> NoReturn:
        """Sends the progress at intervals, and exits the process once the socket fails."""
        with contextlib.suppress(OSError):
            while True:
                time.sleep(_REPORT_INTERVAL_S)
                self.send()
        os._exit(1)


def _run(job: Job, runner: _Runner) -> int:
    """Takes the snapshot, applies the retention policy, and returns the number of kept snapshots."""
    progress = runner.progress
    directory = S3Directory(job.location)
    repository = Repository(RetryingObjects(directory, progress), job.key)
    snapshot, unreadable = Copier(
        repository,
        runner,
        progress,
        about=job.about,
        notes={object_list.SETTINGS: job.settings},
        floor_id=job.floor_id,
        seconds=time.monotonic,
        rng=random.SystemRandom(),
    ).run()
    progress.step, progress.message = "deleting old snapshots", repr(unreadable[0]) if unreadable else ""
    runner.ask(None, stored=True, unreadable=len(unreadable))
    kept = retention.apply(repository, snapshot, keep=job.keep, expire_before_ms=job.expire_before_ms)
    progress.message = probe.missing_rule_above(directory)
    return kept


def main() -> NoReturn:
    """Receives the job, takes the snapshot at low priority, reports the outcome, and exits."""
    os.nice(10)
    with contextlib.suppress(OSError):  # if memory runs out, the kernel ends this process before any replica
        Path("/proc/self/oom_score_adj").write_text("1000")
    runner = _Runner()
    job, progress = runner.receive(Job), runner.progress
    threading.Thread(target=runner.keep_reporting, daemon=True).start()
    try:
        runner.send(kept=_run(job, runner))
    except CloudlessError as error:
        runner.progress = Progress(progress.step, reason=error.reason, message=str(error))
        runner.send(failed=True)
    except MemoryError:
        runner.progress = Progress(reason="OutOfMemory", message="it ran out of memory; raise storage.memory_limit")
        runner.send(failed=True)
    os._exit(0)  # without waiting for transfers that are still being retried


if __name__ == "__main__":
    main()
