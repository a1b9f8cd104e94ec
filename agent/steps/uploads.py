"""Stores a step's logs or files in a bucket. The S3 client is large, so it runs in a process that ends afterwards."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import json
import sys
from collections.abc import Mapping
from functools import partial
from pathlib import Path

from cloudless.agent.steps.outputs import output_files
from cloudless.errors import CloudlessError, Unavailable, from_code
from cloudless.s3.endpoint import PART_BYTES, S3Directory, S3Location


async def upload(location: S3Location, *, objects: Mapping[str, bytes], directory: Path | None = None) -> None:
    """Stores `objects` by key, and the output files of a step's `directory`. Raises as `S3Directory` and
    `output_files` do."""
    sizes = {key: len(data) for key, data in objects.items()}
    order = {"location": dataclasses.asdict(location), "objects": sizes, "directory": str(directory or "")}
    await in_process(__name__, order, *objects.values())


async def in_process(module: str, order: Mapping[str, object], *data: bytes) -> None:
    """The module reads `order` as a line of JSON, then `data`, and prints only an error."""
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(sys.executable, "-I", "-m", module, stdin=pipe, stdout=pipe)
    try:
        answer, _ = await process.communicate(b"".join((json.dumps(order).encode(), b"\n", *data)))
    finally:
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.wait()
    if process.returncode != 0:
        raise Unavailable(f"the transfer process ended with status {process.returncode}", reason="UploadInterrupted")
    if answer:
        code, message, reason = json.loads(answer)
        raise from_code(code, message, reason=reason)


def _main() -> None:
    order = json.loads(sys.stdin.buffer.readline())
    try:
        with contextlib.closing(S3Directory(S3Location(**order["location"]))) as bucket:
            for key, size in order["objects"].items():
                bucket.put(key, sys.stdin.buffer.read(size))
            for name, file in output_files(Path(order["directory"])) if order["directory"] else ():
                bucket.upload(name, iter(partial(file.read, PART_BYTES), b""))
    except CloudlessError as error:
        json.dump([error.code, error.message, error.reason], sys.stdout)


if __name__ == "__main__":
    _main()
