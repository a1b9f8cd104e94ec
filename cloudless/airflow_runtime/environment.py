"""Sets the paths and settings with which DAG files are imported and tasks run. Airflow reads them when it is
imported."""

import contextlib
import json
import os
import sys

from . import PROJECT

ASTRONOMER = "/usr/local/airflow"  # a link to the project
WRITTEN_FOR = "CLOUDLESS_AIRFLOW_WRITTEN_FOR"  # a variable: the project's version of Airflow, if it is 1 or 2
MANIFEST = "project.json"  # beside this file
MANIFEST_VERSION = 1


def prepare() -> None:
    """Makes the project the working directory, and sets up `sys.path`, Airflow's settings and its home."""
    package = os.path.dirname(os.path.abspath(__file__))
    runtime = os.path.dirname(package)
    root = os.path.dirname(runtime).rstrip("/") + PROJECT  # on a user's machine, a directory stands in for the image
    os.chdir(root)
    with open(os.path.join(package, MANIFEST), encoding="utf-8") as file:
        stated = json.load(file)["environment"]
    first = [os.path.abspath(path) for path in stated.pop("PYTHONPATH", "").split(":") if path]
    if first:
        os.environ["PYTHONPATH"] = ":".join(filter(None, (*first, os.environ.get("PYTHONPATH"))))
    # Airflow's order. The runtime's directory is last, because modules found by its links would not find their files.
    own = [*(os.path.join(root, name) for name in ("dags", "config", "plugins")), root, runtime]
    sys.path[:] = [*first, *(path for path in sys.path if path not in (runtime, "")), *own]
    defaults = {
        "AIRFLOW__CORE__DAGS_FOLDER": os.path.join(root, "dags"),
        "AIRFLOW__CORE__PLUGINS_FOLDER": os.path.join(root, "plugins"),
        "AIRFLOW__CORE__LOAD_EXAMPLES": "false",
        "AIRFLOW__LOGGING__COLORED_CONSOLE_LOG": "false",
    }
    for name, value in (defaults | stated).items():
        os.environ.setdefault(name, value)
    with contextlib.suppress(OSError):  # a base image or a setting may name another home, where code looks for files
        os.makedirs(home := os.environ["AIRFLOW_HOME"], exist_ok=True)
        for name in set(os.listdir(root)) - set(os.listdir(home)):
            os.symlink(os.path.join(root, name), os.path.join(home, name))
