"""`python -m cloudless_airflow task`, or `describe OUTPUT FILE...`, in the directory that contains dags/."""

import contextlib
import gc
import importlib
import os
import sys
import tempfile


def main() -> int:
    root = os.getcwd()
    sys.path += [os.path.join(root, name) for name in ("dags", "plugins")]
    defaults = {
        "AIRFLOW_HOME": os.path.join(tempfile.gettempdir(), "airflow"),
        "AIRFLOW__CORE__DAGS_FOLDER": os.path.join(root, "dags"),
        "AIRFLOW__CORE__PLUGINS_FOLDER": os.path.join(root, "plugins"),
        "AIRFLOW__CORE__LOAD_EXAMPLES": "false",
        "AIRFLOW__LOGGING__COLORED_CONSOLE_LOG": "false",
    }
    for name, value in defaults.items():
        os.environ.setdefault(name, value)
    os.makedirs(home := os.environ["AIRFLOW_HOME"], exist_ok=True)
    for name in ("dags", "plugins", "include"):  # code often finds its files through AIRFLOW_HOME
        with contextlib.suppress(OSError):
            os.symlink(os.path.join(root, name), os.path.join(home, name))
    gc.disable()  # importing Airflow makes no garbage
    from .startup import import_airflow

    import_airflow()
    command = importlib.import_module(f".{sys.argv[1]}", __package__)
    gc.freeze()
    gc.enable()
    return int(command.main(sys.argv[2:]))


if __name__ == "__main__":
    sys.exit(main())
