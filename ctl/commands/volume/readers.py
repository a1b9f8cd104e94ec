"""Runs the user's own docker and sudo, to find and read data that the user cannot read directly."""

import contextlib
import csv
import io
import os
import re
import subprocess
import tempfile
from collections.abc import Generator, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property, partial
from typing import Final

from cloudless.archive.tarstream import END
from cloudless.core.syntax.labels import COMPOSE_PROJECT
from cloudless.ctl.app import App
from cloudless.ctl.commands.image.source import CHUNK_BYTES
from cloudless.errors import FailedPrecondition

DOCKER, SUDO = "docker", "sudo"
_QUERY_S: Final = 20.0


@dataclass(frozen=True)
class Docker:
    """Runs the user's Docker engine. With `read_with` SUDO, an engine that refuses the user is run through sudo."""

    app: App
    read_with: str = ""

    @cached_property
    def _failure(self) -> str:
        """Returns the error of `docker version`, or an empty string if it works."""
        try:
            run(self.app, (DOCKER, "version"), timeout_s=_QUERY_S)
        except FailedPrecondition as error:
            return error.message
        return ""

    @property
    def _command(self) -> tuple[str, ...]:
        return (SUDO, DOCKER) if self.read_with == SUDO and "permission denied" in self._failure.lower() else (DOCKER,)

    @property
    def is_denied(self) -> bool:
        """Returns whether an engine is there, and the user may not ask it."""
        return self.read_with != SUDO and "permission denied" in self._failure.lower()

    def run(self, *arguments: str, stdin: bytes = b"") -> list[str]:
        """Runs a docker command, and returns the words that it prints. Raises FailedPrecondition."""
        if self.is_denied:
            remedy = "add --read-with sudo, to run docker through sudo"
            raise FailedPrecondition("you may not use Docker on this machine", reason="ReaderFailed", remedy=remedy)
        return run(self.app, (*self._command, *arguments), stdin=stdin).split()

    def ask(self, *arguments: str) -> list[str]:
        """Runs a docker command like `run`, but returns nothing if the user has no engine that answers."""
        return [] if self._failure and SUDO not in self._command else self.run(*arguments)

    def anonymous_volumes(self, project: str) -> list[tuple[str, str]]:
        """Returns the mount path and source name of each anonymous volume of this Compose project's containers."""
        containers = self.ask("ps", "--all", "--quiet", f"--filter=label={COMPOSE_PROJECT}={project}")
        template = "--format={{range .Mounts}}{{.Name}}:{{.Destination}} {{end}}"
        mounts = (word.partition(":") for word in (self.run("inspect", template, *containers) if containers else ()))
        return sorted({(path, f"docker:{name}") for name, _, path in mounts if re.fullmatch("[0-9a-f]{64}", name)})

    def refuse_if_in_use(self, name: str) -> None:
        """Raises if a running container mounts the source `name`, because a copy could be inconsistent."""
        mounted = name.removeprefix("docker:") if name.startswith("docker:") else os.path.abspath(name)
        if running := self.ask("ps", "--format={{.Names}}", f"--filter=volume={mounted}"):
            raise FailedPrecondition(
                f"the Docker container {running[0]} is running on {name}, so a copy could be inconsistent",
                reason="SourceInUse",
                remedy=f"stop it first: docker stop {' '.join(running)}",
            )

    def archive(self, mount: Sequence[str]) -> Generator[bytes]:
        """Yields a tar stream of a mount at /source, from a container of an empty image that never starts or pulls."""
        csv.writer(option := io.StringIO(), lineterminator="").writerow([*mount, "readonly"])
        with contextlib.ExitStack() as made:
            image = self.run("import", "--message=cloudlessctl volume import", "-", stdin=END)[-1]
            made.callback(self._remove, "rmi", image)
            container = self.run("create", "--network=none", f"--mount={option.getvalue()}", image, "none")[-1]
            made.callback(self._remove, "rm", container)
            yield from output(self.app, (*self._command, "cp", f"{container}:/source", "-"))

    def _remove(self, verb: str, name: str) -> None:
        """Runs a Docker removal command, and only warns if it fails."""
        try:
            self.run(verb, name)
        except FailedPrecondition as error:
            self.app.note(f"warning: Docker keeps the empty {name}: {error.message}")


def run(app: App, command: Sequence[str], *, stdin: bytes = b"", timeout_s: float | None = None) -> str:
    """Runs a local command and returns its stdout as text; raises if it cannot start or fails."""
    with _started(command):
        done = subprocess.run(command, input=stdin, capture_output=True, env=app.environment, timeout=timeout_s)
    _check(command, done.returncode, done.stderr)
    return done.stdout.decode(errors="replace")


def output(app: App, command: Sequence[str]) -> Generator[bytes]:
    """Runs a command and yields its stdout in chunks. Raises FailedPrecondition if it fails.

    sudo asks for its password on the terminal. A program that is abandoned ends when its pipe closes.
    """
    with (
        _started(command),
        tempfile.TemporaryFile() as errors,
        subprocess.Popen(command, stdout=subprocess.PIPE, stderr=errors, env=app.environment) as process,
    ):
        assert process.stdout is not None
        yield from iter(partial(process.stdout.read, CHUNK_BYTES), b"")
        process.wait()
        errors.seek(max(0, errors.seek(0, os.SEEK_END) - 4096))
        _check(command, process.returncode, errors.read())


@contextlib.contextmanager
def _started(command: Sequence[str]) -> Iterator[None]:
    """Turns a failure to start the command, or its timeout, into FailedPrecondition (ReaderFailed)."""
    try:
        yield
    except (OSError, subprocess.TimeoutExpired) as error:
        what = f"cannot run {command[0]}: {getattr(error, 'strerror', '') or 'it does not answer'}"
        raise FailedPrecondition(what, reason="ReaderFailed", remedy="check that it is installed") from None


def _check(command: Sequence[str], status: int, errors: bytes) -> None:
    """Raises `ReaderFailed` with the end of stderr if the command's exit status is not 0."""
    if status:
        said = " ".join(errors.decode(errors="replace").split())[-500:]
        raise FailedPrecondition(
            f"`{' '.join(command[:2])}` exited with status {status}: {said}", reason="ReaderFailed"
        )
