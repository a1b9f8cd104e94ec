"""The paths and settings with which DAG files are imported and tasks run. Airflow reads them when it is imported."""

import contextlib
import os
import sys
import tempfile


def prepare() -> None:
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
