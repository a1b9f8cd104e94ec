"""Runs the user's own docker, podman or buildah to build an image and save it as an archive."""

import json
import re
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.manifest.local_work import ImageBuild

VARIABLE: Final = "CLOUDLESS_BUILDER"
PROGRAMS: Final = ("docker", "podman", "buildah")
_PROBE_S: Final = 30
_STDERR: Final = 2
# Variables that the builder or its helpers read themselves. A build argument with such a name must not replace them.
_OWN: Final = re.compile(
    r"(DOCKER|BUILDX|BUILDKIT|BUILDAH|CONTAINERS?|PODMAN|REGISTRY|STORAGE|LD|XDG|SSL|SSH|GIT)_.*|PATH|HOME|USER|TMPDIR"
)


@dataclass(frozen=True, slots=True)
class BuiltImage:
    id: str  # hex
    architecture: str


@dataclass(frozen=True, slots=True)
class Builder:
    """Runs one builder program; `name` is one of PROGRAMS. Its methods raise FailedPrecondition (BuildFailed)."""

    name: str
    path: str
    environment: Mapping[str, str]

    def build(self, build: ImageBuild, work: Path) -> BuiltImage:
        """Builds the image, with the builder's output on standard error. `work` is an empty directory."""
        if build.context.startswith("/") and not Path(build.context).is_dir():
            raise InvalidArgument(
                f"{build.at}: the build context {build.context} of {build.service} is not a directory",
                remedy="correct build.context; nothing was applied",
            )
        dockerfile, id_file = build.dockerfile, work / "id"
        if build.dockerfile_inline:
            dockerfile = str(work / "Dockerfile")
            Path(dockerfile).write_text(build.dockerfile_inline, encoding="utf-8")
        command = [self.path, "build", f"--iidfile={id_file}", *(f"--tag={tag}" for tag in (build.image, *build.tags))]
        command += [f"--file={dockerfile}"] if dockerfile else []
        if self.name != "docker":  # the OCI format drops HEALTHCHECK; without layers, each build gives a new image
            command += ["--format=docker", "--layers"]
        # An attestation holds the time of the build, so an unchanged image would get a new id and a rollout.
        environment = {**self.environment, "BUILDX_NO_DEFAULT_ATTESTATIONS": "1"}
        for name, value in build.args.items():
            if _OWN.fullmatch(name):
                command.append(f"--build-arg={name}={value}")
            else:  # other users of this machine can read a command line
                command.append(f"--build-arg={name}")
                environment[name] = value
        command += [*build.options, "--", build.context]
        code = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=_STDERR, env=environment).returncode
        if code or not id_file.exists():
            raise FailedPrecondition(
                f"{build.at}: {self.name} could not build the image of {build.service} (exit status {code})",
                reason="BuildFailed",
                remedy="see its output above; nothing was applied",
            )
        image_id = id_file.read_text().strip().removeprefix("sha256:")
        return BuiltImage(image_id, self._architecture(image_id))

    def save(self, image: BuiltImage, reference: str, archive: Path) -> None:
        """Writes an archive in which the image is called `reference`."""
        if self.name == "buildah":
            self._run("push", "--quiet", image.id, f"docker-archive:{archive}:{reference}")
            return
        self._run("tag", image.id, reference)
        try:
            self._run("save", f"--output={archive}", reference)
        finally:
            self._run("rmi", reference)  # only this name: the image keeps the one that the user gave it

    def _architecture(self, image_id: str) -> str:
        if self.name == "buildah":
            return str(json.loads(self._run("inspect", "--type=image", image_id))["OCIv1"]["architecture"])
        return self._run("image", "inspect", "--format={{.Architecture}}", image_id).strip()

    def _run(self, *arguments: str) -> str:
        """Runs the build tool and returns its stdout; raises FailedPrecondition if it fails."""
        done = _run_captured([self.path, *arguments], self.environment)
        if done.returncode:
            raise FailedPrecondition(f"`{self.name} {arguments[0]}` failed: {_last_line(done)}", reason="BuildFailed")
        return done.stdout


def find(environment: Mapping[str, str]) -> Builder:
    """Returns the first builder that works. Raises FailedPrecondition (NoBuilder), with each candidate's problem."""
    chosen = environment.get(VARIABLE, "")
    if chosen and Path(chosen).name not in PROGRAMS:
        raise InvalidArgument(f"{VARIABLE} is {chosen[:80]!r}", remedy=f"set it to one of {', '.join(PROGRAMS)}")
    faults = []
    for program in (chosen,) if chosen else PROGRAMS:
        path = shutil.which(program, path=environment.get("PATH"))
        fault = _fault(path, environment) if path else "not installed"
        if path and not fault:
            return Builder(Path(program).name, path, environment)
        faults.append(f"{program}: {fault}")
    raise FailedPrecondition(
        f"no image builder is available ({'; '.join(faults)})",
        reason="NoBuilder",
        remedy="install or start docker, podman or buildah, or push the image to a registry and name it in `image:`",
    )


def _fault(path: str, environment: Mapping[str, str]) -> str:
    """Runs the program's `version` command, and returns why it fails, or an empty string."""
    try:
        done = _run_captured([path, "version"], environment, timeout_s=_PROBE_S)
    except subprocess.TimeoutExpired:
        return f"no answer within {_PROBE_S} s"
    except OSError as error:
        return error.strerror or "cannot be run"
    return _last_line(done) if done.returncode else ""


def _run_captured(
    command: Sequence[str], environment: Mapping[str, str], *, timeout_s: float | None = None
) -> subprocess.CompletedProcess[str]:
    """Runs the command without stdin and returns it with its output as text, whatever its exit status."""
    return subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, errors="replace", env=environment, timeout=timeout_s
    )


def _last_line(done: subprocess.CompletedProcess[str]) -> str:
    """Returns the last line of the process's stderr, or its exit status if that is empty."""
    return (done.stderr.strip().splitlines() or [f"exit status {done.returncode}"])[-1][:300]
