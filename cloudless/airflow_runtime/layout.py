"""Defines the volume that the tasks of a namespace share, as the compiler, the tasks and the REST API know it.

    tmp/, var-tmp/, projects/NAME/   mounted at /tmp, /var/tmp and the project's directory
    home/                            $HOME
    other/                           mounted at /, so it has all other files. Older images quote the slashes of a path
    xcoms/RUN/ID.json                large XComs, and exact copies of those that nodes would change
    receipts/DAY                     a line for each task that has ended
    attempts/                        a file for each running task that has callbacks
    replaced/                        files that tasks had changed when a new version of the project replaced them

This is a stored format, whose version is in the names: a change needs new ones.
"""

from __future__ import annotations

import re

VOLUME = "airflow-workspace"
ROOT = "/var/lib/airflow-workspace"  # in a task
PROJECTS = "projects/"
HOME = "home"
SYSTEM = "other"
IMAGE_VARIABLE = "CLOUDLESS_PROJECT_VERSION"
APPLIED_VARIABLE = "CLOUDLESS_PROJECT_APPLIED"  # rises with each apply that changes the image
SETTING = "CLOUDLESS_WORKSPACE"  # a key of the config map `airflow`
KEPT_DAYS = 40  # longer than a run's retention, and than the pause of a monthly DAG
XCOM_KEY = "$workspace"
_XCOM_PATH = re.compile(r"xcoms/[0-9]{1,19}/[0-9a-f]{32}\.json")


def xcom_path(value: object) -> str | None:
    """Returns the file in the volume that an XCom value refers to, or None if it is no such reference."""
    path = value.get(XCOM_KEY) if isinstance(value, dict) and value.keys() == {XCOM_KEY, "bytes"} else None
    return path if isinstance(path, str) and _XCOM_PATH.fullmatch(path) else None
