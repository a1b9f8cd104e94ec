"""Adds the parts that a machine needs to a release directory that has the node's part. The installer runs it.

A part comes from the directory of the signed release if that has it, and otherwise from the fabric of the machine's
node. Exits with status 1 and the cause if a role lacks a part. Other parts are left to the agent, with a warning.
"""

import argparse
import asyncio
import os
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from cloudless.agent.cli.doctor import known_addresses
from cloudless.agent.identity.enrollment import identity_directory
from cloudless.agent.parts import Parts
from cloudless.api.v1 import session_pb2 as pb
from cloudless.api.v1 import session_pb2_grpc
from cloudless.config import AgentConfig, LogConfig, load
from cloudless.errors import CloudlessError, Unavailable
from cloudless.identity import credentials
from cloudless.identity.channel import open_channel
from cloudless.observe import log as logging_setup
from cloudless.release import metadata, parts
from cloudless.release.installation import parts_in

_RANGE_TIMEOUT_S: Final = 30.0


class Sources:
    """Reads ranges of a release's bundle from its directory, or else from the coordinators of this machine's node."""

    def __init__(self, release: metadata.Release, *, directory: Path, settings: Path) -> None:
        self._release, self._directory, self._settings = release, directory, settings
        self._architecture = metadata.this_architecture()
        self._addresses: list[str] | None = None
        self._failure = "this machine is no node of a fabric"

    def has_bundle(self) -> bool:
        return (self._directory / self._release.bundle(self._architecture).name).exists()

    async def read(self, request: pb.ReadReleaseRequest) -> pb.ReadReleaseResponse:
        """Reads a range of a release file from the local directory, or else from the coordinators."""
        wanted = request.range
        files = [(wanted.name, 0)] + [
            (self._release.file_of(part).name, part.offset)
            for part in self._release.parts(self._architecture)
            if part.offset <= wanted.offset < part.offset + part.size_bytes
        ]
        for name, start in files:
            if (self._directory / name).exists():
                with (self._directory / name).open("rb") as file:
                    return pb.ReadReleaseResponse(data=os.pread(file.fileno(), wanted.length, wanted.offset - start))
        return await self._ask_fabric(request)

    async def _ask_fabric(self, request: pb.ReadReleaseRequest) -> pb.ReadReleaseResponse:
        """Reads release data from the first coordinator that answers; raises Unavailable if none does."""
        import grpc

        if self._settings.exists():
            config = load(AgentConfig, "add-parts", [f"--config={self._settings}"], {})
            if self._addresses is None:
                self._addresses = list(known_addresses(config))
            while self._addresses:
                async with open_channel(self._addresses[0], credentials.load(identity_directory(config))) as channel:
                    stub = session_pb2_grpc.SessionServiceStub(channel)  # type: ignore[no-untyped-call]
                    try:
                        answer: pb.ReadReleaseResponse = await stub.ReadRelease(request, timeout=_RANGE_TIMEOUT_S)
                    except grpc.aio.AioRpcError as error:
                        self._failure = f"{self._addresses.pop(0)}: {error.details()}"
                    else:
                        return answer
        remedy = "run the installer with --release and a complete release directory"
        raise Unavailable(f"{self._directory} does not have it, and {self._failure}", remedy=remedy)


async def add(release: Path, *, source: Path, installed: Path, settings: Path, roles: Sequence[str]) -> None:
    """Adds the parts that the roles need, and tries to add those of the installed release. Raises CloudlessError or
    OSError."""
    signed = metadata.load(release)
    sources = Sources(signed, directory=source, settings=settings)
    own = Parts(release, sources.read)
    await own.ensure(*(name for role in roles for name in parts.OF_ROLE[role]))
    kept = parts_in(installed) if (installed / metadata.TARGETS).exists() else frozenset()
    if kept is not None and sources.has_bundle():  # a release that was copied by hand may not be in the fabric
        kept = kept.union(parts.OPTIONAL)
    for part in signed.parts(metadata.this_architecture(), kept):
        try:
            await own.ensure(part.name)
        except Unavailable as error:
            sys.stdout.write(f"warning: {error.message}\n")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("release", type=Path)
    parser.add_argument("--source", type=Path, required=True, help="directory of the signed release")
    parser.add_argument("--installed", type=Path, required=True, help="release whose parts are kept")
    parser.add_argument("--settings", type=Path, required=True, help="the agent's settings")
    parser.add_argument("roles", nargs="+", choices=parts.OF_ROLE)
    logging_setup.configure(LogConfig(level="error"), "agent")
    try:
        asyncio.run(add(**vars(parser.parse_args())))
    except (CloudlessError, OSError) as error:
        sys.stderr.write(f"{error}\n")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
