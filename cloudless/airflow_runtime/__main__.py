"""Runs `python -m cloudless_airflow task`, or `describe OUTPUT FILE...`, in the directory that contains dags/."""

import gc
import importlib
import os
import signal
import sys

from . import environment, workspace


def main() -> int:
    """Prepares the workspace, imports Airflow, and returns the exit status of the named command."""
    # Process 1 ignores a signal without a handler, and a container that started early is stopped if it is not needed.
    signal.signal(signal.SIGTERM, lambda number, _: os._exit(128 + number))
    try:
        workspace.prepare()
    except OSError as error:
        sys.stderr.write(f"error: {workspace.failure(error)}\n")
        return 1
    environment.prepare()
    gc.disable()  # importing Airflow makes no garbage
    from .startup import import_airflow

    import_airflow()
    command = importlib.import_module(f".{sys.argv[1]}", __package__)
    gc.freeze()
    gc.enable()
    return int(command.main(sys.argv[2:]))


if __name__ == "__main__":
    sys.exit(main())
