"""`python -m cloudless_airflow task`, or `describe OUTPUT FILE...`, in the directory that contains dags/."""

import gc
import importlib
import sys

from . import environment


def main() -> int:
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
