"""Carries out the S3 transfers that `transfers` orders, in a process that ends with its stdin."""

import contextlib
import json
import os
import sys
import threading
import traceback
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any

from cloudless.agent.steps import downloads
from cloudless.agent.steps.outputs import output_files
from cloudless.errors import CloudlessError, InvalidArgument, Unavailable
from cloudless.s3.endpoint import PART_BYTES, S3Directory, S3Location

_lock = threading.Lock()


def _do(order: dict[str, Any], data: Sequence[bytes]) -> None:
    """Performs one order: an upload, the download of one object, or the download of a step's inputs."""
    with _lock:  # otherwise the first transfers would each read the model of the API
        bucket = S3Directory(S3Location(**order["location"]))
    with contextlib.closing(bucket):
        if order["verb"] == "upload":
            for key, content in zip(order["keys"], data, strict=True):
                bucket.put(key, content)
            for name, file in output_files(Path(order["directory"])) if order["directory"] else ():
                bucket.upload(name, iter(partial(file.read, PART_BYTES), b""))
        elif order["verb"] == "object":
            # The client records the result under the version that it has listed.
            pieces = bucket.download(order["key"], **({"IfMatch": order["etag"]} if order.get("etag") else {}))
            downloads.write(order["directory"], order["path"], pieces, mode=0o666)
        else:
            downloads.place(bucket, downloads.StepInputs(**order["inputs"]))


def _answer(order: dict[str, object], data: Sequence[bytes]) -> None:
    """Carries out one order, and prints its number with its error, if it has one."""
    failure: list[object] = []
    try:
        _do(order, data)
    except CloudlessError as error:
        failure = [error.code, error.message[:4000], error.reason]
    except OSError as error:
        failure = [InvalidArgument.code, f"cannot use the step's files: {error.strerror}", "InvalidFiles"]
    except Exception:
        traceback.print_exc()
        failure = [Unavailable.code, "the transfer failed; see the agent's log", "UploadInterrupted"]
    with _lock:
        print(json.dumps([order["number"], *failure]), flush=True)  # noqa: T201


def main() -> None:
    """Reads orders and their data from stdin until it ends, and runs each in a thread."""
    os.umask(0o022)  # the step may run as any user
    for line in sys.stdin.buffer:
        order = json.loads(line)
        data = [sys.stdin.buffer.read(size) for size in order["sizes"]]
        threading.Thread(target=_answer, args=(order, data), daemon=True).start()


if __name__ == "__main__":
    main()
