"""Divides the settings that a project's files state: those that its image may hold, and those for the fabric."""

import re
from typing import Final

from cloudless.airflow_runtime import CONNECTIONS, SETTINGS, VARIABLES
from cloudless.airflow_runtime.names import variable_key
from cloudless.ctl.resources.dags.setup import Setup, Stated
from cloudless.resources.workflow.airflow.imports import PREFIXES

# They configure Airflow's own servers or their container, which the fabric replaces.
_OF_SERVERS: Final = re.compile(
    r"AIRFLOW__(DATABASE|CELERY\w*|WEBSERVER|API\w*|FAB|LOGGING|METRICS|DAG_PROCESSOR|TRIGGERER|EXECUTION_API)__\w+"
    r"|AIRFLOW__SCHEDULER__(?!CATCHUP_BY_DEFAULT|CREATE_\w+_INTERVALS)\w+"
    r"|AIRFLOW__CORE__(EXECUTOR|SQL_ALCHEMY\w+|FERNET_KEY|LOAD_\w+|AUTH_MANAGER|SIMPLE_AUTH\w+|EXECUTION_API\w+"
    r"|DAGS_ARE_PAUSED_AT_CREATION|(DAGS|PLUGINS)_FOLDER|PARALLELISM|TEST_CONNECTION|HOSTNAME_CALLABLE)"
    r"|_AIRFLOW_\w+|_PIP_\w+|AIRFLOW_(UID|GID|HOME|CONFIG|IMAGE_NAME|PROJ_DIR|VERSION)|COMPOSE_\w+|DUMB_INIT_SETSID"
    r"|CONNECTION_CHECK_MAX_COUNT|DEBIAN_FRONTEND|LOAD_EX|EXECUTOR|FERNET_KEY|PATH|HOME|PYTHONPATH"
)
_CONFIDENTIAL_NAME: Final = re.compile(
    r"AIRFLOW_CONN_|PASS|PWD|(^|_)(PW|PAT|SAS|SK|API)($|_)|SECRET|TOKEN|KEY|CREDENTIAL|AUTH|PRIVATE|WEBHOOK|DSN|SALT",
    re.I,
)
_CONFIDENTIAL_VALUE: Final = re.compile(r"://[^/\s]*@|(?i:pass|pwd|secret|token|key|sig)\w*\W?\s*[=:]|[A-Za-z0-9+]{20}")


def _is_confidential(name: str, stated: Stated) -> bool:
    """Returns whether a non-empty setting is marked private, or its name or value looks secret."""
    looks_so = _CONFIDENTIAL_NAME.search(name) or _CONFIDENTIAL_VALUE.search(stated.value)
    return bool(stated.value and (stated.is_private or looks_so))


def _of_tasks(setup: Setup) -> dict[str, Stated]:
    """Returns the project's variables that apply to tasks, without those that configure Airflow's servers."""
    named = ((name, stated) for name, stated in setup.environment.items() if re.fullmatch(r"[A-Za-z_]\w*", name, re.A))
    return {name: stated for name, stated in named if not _OF_SERVERS.fullmatch(name) and "\0" not in stated.value}


def of_servers(setup: Setup) -> list[str]:
    """Returns the names of the project's Airflow settings that configure only its own servers."""
    return [name for name in setup.environment if name.startswith("AIRFLOW__") and _OF_SERVERS.fullmatch(name)]


def for_image(setup: Setup) -> dict[str, str]:
    """Returns the variables that the image may hold as defaults. All namespaces can read an image."""
    found = {name: stated.value for name, stated in _of_tasks(setup).items() if not _is_confidential(name, stated)}
    paths = ":".join(filter(None, setup.value("PYTHONPATH").split(":")))
    return found | {"AIRFLOW_HOME": setup.home} | ({"PYTHONPATH": paths} if paths else {})


def for_secrets(setup: Setup) -> dict[str, dict[str, Stated]]:
    """Returns the variables, connections and confidential settings that go into secrets, by secret and key."""
    found: dict[str, dict[str, Stated]] = {
        VARIABLES: {variable_key(name): stated for name, stated in setup.variables.items()},
        CONNECTIONS: dict(setup.connections),
        SETTINGS: {},
    }
    for name, stated in _of_tasks(setup).items():
        if _is_confidential(name, stated):
            secret = next(secret for secret, prefix in PREFIXES.items() if name.startswith(prefix))
            found[secret][name.removeprefix(PREFIXES[secret])] = stated
    return found
