"""Runs `follow`, `deploy`, `fetch` or `apply`. Further arguments only tell the jobs of two commits apart."""

import logging
import os
import resource
import signal
import sys
from pathlib import Path
from typing import Final

from cloudless.api.v1 import app_follower_pb2 as pb
from cloudless.errors import CloudlessError
from cloudless.git_follower import follower
from cloudless.git_follower.api import Api
from cloudless.git_follower.names import PRIVATE, WORK

_MEMORY_BYTES: Final = 800 * 2**20  # below the container's limit, at which the kernel would end the follower too
_FILE_BYTES: Final = 2**30


def main(command: str) -> int:
    if command == "follow":
        follower.run(Api())
    from cloudless.git_follower import build_job, deploy  # an idle follower does without the parser

    if command == "apply":
        build_job.apply(Api(), Path(WORK), Path(PRIVATE), namespace=os.environ["CLOUDLESS_NAMESPACE"])
        return 0
    resource.setrlimit(resource.RLIMIT_DATA, (_MEMORY_BYTES, _MEMORY_BYTES))
    resource.setrlimit(resource.RLIMIT_FSIZE, (_FILE_BYTES, _FILE_BYTES))
    if command == "fetch":
        build_job.fetch(Api(), Path(WORK), Path(PRIVATE))
        return 0
    given = pb.GitDeployInput.FromString(sys.stdin.buffer.read())
    try:
        deploy.deploy(Api(), given.work, given.secrets, Path(WORK, "commit"))
    except CloudlessError as error:
        sys.stdout.write(f"{error.reason} {error}")
        return follower.RETRY_LATER
    return 0


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda number, frame: os._exit(128 + number))  # process 1 has no default action
    os.umask(0o022)
    logging.basicConfig(format="%(asctime)s %(levelname)s %(message)s")
    logging.getLogger("cloudless").setLevel(logging.INFO)
    logging.getLogger("paramiko").setLevel(logging.CRITICAL)  # its errors are raised too
    logging.getLogger("urllib3").setLevel(logging.ERROR)
    try:
        sys.exit(main(sys.argv[1]))
    except CloudlessError as failure:
        sys.exit(f"error: {failure}")
