"""Implements the containers before and after a build. They have the job's credential, and trust none of its output."""

import json
import logging
import os
import stat
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import IO, Final

from cloudless.api.v1 import app_follower_pb2 as pb
from cloudless.core.containers.spec_passwords import passwords_among
from cloudless.errors import CloudlessError, FailedPrecondition, Unauthenticated
from cloudless.git_follower import build_script
from cloudless.git_follower.api import Api
from cloudless.git_follower.deploy import call, prepare
from cloudless.git_follower.names import SCRIPT, build_name
from cloudless.manifest.foreign.compose.files.dotenv import DotenvError, parse_dotenv
from cloudless.manifest.local_work import ImageBuild
from cloudless.observe.replica_text import ReplicaMask

log = logging.getLogger(__name__)

_PLAN: Final = "request"  # in the private directory
_MASKED: Final = "masked"  # there too
_CHUNK_BYTES: Final = 2**20
_READ_BYTES: Final = 2**16
_TAIL_LENGTH: Final = 1200
_TAIL_LINES: Final = 5
_RETRY_S: Final = 5.0


def fetch(api: Api, directory: Path, private: Path) -> None:
    """Checks out the commit, and writes the build script, the apply request and the secrets to mask."""

    def attempt() -> None:
        """Checks out the assigned commit, and writes the build script, the plan and the secrets to mask."""
        assigned = api.call("WaitForGitWork", pb.WaitForGitWorkRequest()).work
        if not assigned:
            raise FailedPrecondition("the app no longer needs this build")
        work = assigned[0]
        secrets = api.call("GetGitSecrets", pb.GetGitSecretsRequest(app=work.app))
        request, unbuilt, _ = prepare(api, work, secrets, work.state.commit, directory / "commit")
        (directory / SCRIPT).write_text(build_script.script(unbuilt, directory))
        (private / _PLAN).write_bytes(request.SerializeToString())
        (private / _MASKED).write_text(
            json.dumps([secret.hex() for secret in _secrets_of(unbuilt.values(), secrets.env)])
        )

    _insisting(attempt)


def _secrets_of(builds: Iterable[ImageBuild], env: bytes) -> Iterator[bytes]:
    """Yields the secrets that a build may print and a status must mask. Call before the build, which can change
    files."""
    with suppress(DotenvError):  # then no build has got any of them
        yield from (value.encode(errors="replace") for value, _ in parse_dotenv(env, lambda _: None).values())
    for build in builds:
        yield from (value.encode(errors="replace") for value in build.args.values())
        files = (option.partition(",src=")[2] for option in build.options if option.startswith("--secret="))
        for path in (Path(name) for name in files if name and Path(name).is_file()):
            with path.open("rb") as file:
                data = file.read(_READ_BYTES)
            yield data
            yield from passwords_among(line.partition("=")[::2] for line in data.decode(errors="replace").splitlines())


def apply(api: Api, directory: Path, private: Path, *, namespace: str) -> None:
    """Sends the images to the nodes and applies the commit. Raises CloudlessError after it has reported a failure."""
    request = pb.ApplyGitCommitRequest.FromString((private / _PLAN).read_bytes())
    try:
        if not os.path.lexists(directory / build_script.DONE):
            remedy = f"its log: cloudlessctl logs {build_name(request.app)} -c build -n {namespace}"
            mask = ReplicaMask.of_values(map(bytes.fromhex, json.loads((private / _MASKED).read_text())))
            raise FailedPrecondition(f"the build failed\n{_tail(directory / build_script.LOG, mask)}\n{remedy}")
        for key in sorted(key for key, image in request.images.items() if "@" not in image):
            _insisting(partial(_distribute, api, request, key, directory / f"{key}.tar"))
        _insisting(partial(call, api, "ApplyGitCommit", request))
    except CloudlessError as error:
        report = pb.ReportGitProgressRequest(app=request.app, epoch=request.epoch, commit=request.commit)
        report.failure = str(error)
        _insisting(partial(call, api, "ReportGitProgress", report))
        raise


def _distribute(api: Api, request: pb.ApplyGitCommitRequest, key: str, archive: Path) -> None:
    """Sends a built image to the app's nodes, and pins its digest in the request. The job's own node must get it; the
    others can fetch it from that one."""
    own, *others = api.call("GetGitDeployment", pb.GetGitDeploymentRequest(app=request.app)).nodes

    def send(node: str) -> str:
        """Uploads the archive to a node, and returns the image's digest."""
        with _regular(archive) as file:
            (image,) = api.upload(_chunks(file, node, f"{request.app}:{key}"))
        log.info("node %s has image %s", node, image.digest)
        return str(image.digest)

    digest = send(own)
    for node in others:
        try:
            send(node)
        except CloudlessError as error:
            log.warning("node %s did not import the image: %s", node, error)
    architecture, tagged = request.images[key].split()
    pinned = f"{tagged.rpartition(':')[0]}@{digest}"
    request.images[key] = f"{architecture} {pinned}"
    for container in (item for resource in request.content.resources for item in resource.workload.spec.containers):
        container.image = pinned if container.image == tagged else container.image
    with suppress(OSError):  # the finished job stays for its log
        archive.unlink()


def _chunks(file: IO[bytes], node: str, reference: str) -> Iterator[pb.ImportBuiltImageRequest]:
    """Yields an image import's messages: its start, the file's data in chunks, and its end."""
    yield pb.ImportBuiltImageRequest(start={"node_id": node, "reference": reference})
    while data := file.read(_CHUNK_BYTES):
        yield pb.ImportBuiltImageRequest(data=data)
    yield pb.ImportBuiltImageRequest(end=True)


def _regular(path: Path) -> IO[bytes]:
    """Opens a regular file, never a link, which could lead to this container's credential. Raises
    FailedPrecondition."""
    with suppress(OSError):
        if stat.S_ISREG(path.lstat().st_mode):
            return os.fdopen(os.open(path, os.O_RDONLY | os.O_NOFOLLOW), "rb")
    raise FailedPrecondition(f"the build failed: it wrote no {path.name}")


def _tail(path: Path, mask: ReplicaMask) -> str:
    """Returns the last lines of a log, with secrets masked before the text is cut."""
    with _regular(path) as file:
        file.seek(max(0, os.fstat(file.fileno()).st_size - _READ_BYTES))
        masked = mask.ending(file.read(_READ_BYTES).decode(errors="replace"))
    return "\n".join(masked[-_TAIL_LENGTH:].splitlines()[-_TAIL_LINES:])


def _insisting(step: Callable[[], object]) -> None:
    """Runs `step`, and retries while a server is unreachable. Exits with status 0 if the work is outdated. The job's
    deadline bounds it."""
    delay_s = _RETRY_S
    while True:
        try:
            step()
            return
        except CloudlessError as error:
            if error.reason == "GitWorkOutdated":  # also if an earlier attempt has succeeded
                raise SystemExit(0) from None
            if error.code not in ("unavailable", "deadline_exceeded") and not isinstance(error, Unauthenticated):
                raise
            log.warning("%s; trying again", error)
        time.sleep(delay_s)
        delay_s = min(2 * delay_s, 120)
