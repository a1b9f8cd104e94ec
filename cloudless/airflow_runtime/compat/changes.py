"""Lists what Airflow 3 changed for DAG files, and how each change is treated. It imports nothing of Airflow.

The sources are Airflow's release notes for 3.0, its upgrade guide, `airflow config lint` and ruff's rules AIR3. Tests
hold the table against the last two, and compare the honoured changes with a real Airflow 2.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

ALWAYS = "always"  # `legacy` honours it in every project, because Airflow 3 gives it no other meaning
FOR_2 = "for 2"  # `legacy` honours it in a project for Airflow 1 or 2; other projects of that look get the warning
WARNED = "warned"


class Change(NamedTuple):
    treatment: str
    pattern: str  # finds it in code or in a template
    message: str = ""
    remedy: str = ""


_STATE_2 = "if the project is for Airflow 2, add `apache-airflow==2.11.2` to requirements.txt"
_OLD_KEYS = r"(?:(?:next|prev|yesterday|tomorrow)_ds(?:_nodash)?|(?:next_|prev_)?execution_date(?:_success)?)"
_NO_DATABASE = "tasks cannot use Airflow's database"
# The defaults for catchup and for a missing schedule, and `sla`, are reported by the compiler, which knows the DAG.
CHANGES = (
    Change(ALWAYS, r"\b(?:schedule_interval|concurrency|fail_stop|default_view|orientation|timetable) *="),
    Change(ALWAYS, r"\b(?:provide_context|task_concurrency|use_task_execution_day|apply_defaults|get_pandas_df)\b"),
    Change(ALWAYS, r"""trigger_rule\W+(?:dummy|none_failed_or_skipped)\b|\.(?:DUMMY|NONE_FAILED_OR_SKIPPED)\b"""),
    Change(ALWAYS, rf"\b(?:{_OLD_KEYS}|triggering_dataset_events|external_trigger)\b"),
    Change(
        FOR_2,
        r"""\bxcom_pull\(\s*(?:\)|(?![^()]*task_ids)\w+ *=)""",
        "without task_ids, xcom_pull searches only this task; Airflow 2 searched all",
        _STATE_2,
    ),
    Change(
        FOR_2,
        r"""\bxcom_pull\((?:[^()]*task_ids *=)?\s*\[""",
        "a task without the XCom gives None in the list; Airflow 2 left it out",
        _STATE_2,
    ),
    Change(FOR_2, r"""(?:context|kwargs)(?:\[|\.get\()['"]conf['"]""", "the context has no `conf`", _STATE_2),
    Change(FOR_2, r"\bAIRFLOW_CTX_EXECUTION_DATE\b", "Airflow 3 does not set this variable", _STATE_2),
    Change(FOR_2, r"\b(?:fs|sqlite)_default\b", "Airflow 3 creates no default connections", _STATE_2),
    Change(
        FOR_2,
        r"\bengine\.(?:execute|connect)\(",
        "SQLAlchemy 2 takes no plain text as a statement, and commits nothing automatically",
        _STATE_2,
    ),
    Change(
        WARNED,
        r"\b(?:provide_session|create_session|settings\.Session|DagBag|DagRun\.find|create_dagrun|get_task_instances?"
        r"|get_dagrun|get_last_dagrun|XCom\.get_many)\b(?!,| *$)|from airflow\.settings import Session",
        _NO_DATABASE,
        "use the context, `ti.get_task_states`, Variable and Connection, or the REST API",
    ),
    Change(
        WARNED,
        r"""\b(?:in|out)let_events['"\]]*(?:\[|\.get\()['"]""",
        "events are no longer found by a text",
        "use the Dataset or Asset as the key",
    ),
    Change(
        WARNED,
        r"\b(?:iter_dataset(?:s|_aliases)|(?:register|notify)_dataset_\w+|add_(?:in|out)put_dataset|collected_datasets"
        r"|create_datasets|is_authorized_dataset|initialize_providers_dataset_uri_resources"
        r"|dataset_(?:factories|uri_handlers|to_openlineage_converters))\b|\bHookLineageCollector\b",
        "Airflow 3 has renamed datasets to assets, and takes their arguments by name",
        "`ruff check --select AIR3` names the successor",
    ),
    Change(
        WARNED,
        r"\.(?:get_connections|get_conn_uri)\(|\bfilename_template *=|AuthManager\(\w",
        "Airflow 3 has removed this method or argument",
        "`ruff check --select AIR3` names the successor",
    ),
    Change(
        WARNED,
        r"\(AirflowPlugin\)(?=[\s\S]*?^ +(?:operators|sensors|hooks|executors) *=)",
        "a plugin no longer adds operators, sensors, hooks or executors to Airflow's modules",
        "import them from the plugin's own module",
    ),
    Change(
        WARNED,
        r"\bEmailOperator\(",
        "it no longer reads the settings AIRFLOW__SMTP__*",
        "put the server into the connection smtp_default",
    ),
    Change(WARNED, r"/api/(?:v1|experimental)/dags", "Airflow 3 has removed this REST API", "use /api/v2"),
)
# The settings that decide what a task does. The others are about Airflow's own servers, which the fabric replaces.
SETTINGS = {
    "core.enable_xcom_pickling": "XComs are JSON, so keys become text, and objects need `serialize`, unless they are "
    "DataFrames, dates, sets or tuples",
    "core.dag_concurrency": "set max_active_tasks of each DAG",
    "core.non_pooled_task_slot_count": "use `cloudlessctl workflow pool`",
    "core.strict_dataset_uri_validation": "the URIs of datasets are always validated",
    "operators.allow_illegal_arguments": "remove the arguments that operators do not know",
    "scheduler.catchup_by_default": "",  # an empty text: it is honoured
    "scheduler.create_cron_data_intervals": "",
    "scheduler.create_delta_data_intervals": "",
    "smtp.smtp_user": "put it into the connection smtp_default",
    "smtp.smtp_password": "put it into the connection smtp_default",
}
_OF_2 = re.compile(
    r"\b(?:schedule_interval|provide_context) *=|^[ \t]*from airflow\.(?:operators|sensors|hooks|decorators|contrib"
    r"|datasets|utils\.dates)\b",
    re.M,
)
_OF_3 = re.compile(r"^(?:from|import) airflow\.(?:sdk|providers\.standard)\b", re.M)


def is_for_airflow_2(texts: Iterable[str]) -> bool:
    """Returns whether the code has arguments or imports of Airflow 2, and no import of Airflow 3."""
    code = "\n".join(texts)
    return bool(_OF_2.search(code)) and not _OF_3.search(code)


def notices(text: str, *, is_old: bool, exists: Callable[[str], bool]) -> Iterator[tuple[int, str, str]]:
    """Yields the line, message and remedy for each change in a file that is not honoured. `exists` tells whether a
    dotted name can be imported. An import inside a function would otherwise fail only in the task."""
    code = re.sub(r"(?m)^[ \t]*#.*", "", text)
    treatments = (WARNED,) if is_old or not is_for_airflow_2([code]) else (WARNED, FOR_2)
    for change in (change for change in CHANGES if change.treatment in treatments):
        for found in re.finditer(change.pattern, code, re.M):
            yield code.count("\n", 0, found.start()) + 1, change.message, change.remedy
    for line, name in _names(text):
        if not exists(name):
            yield (
                line,
                f"{name} does not exist here",
                "`ruff check --select AIR3` names the successor of a removed name",
            )


def _names(text: str) -> Iterator[tuple[int, str]]:
    """Yields the line and dotted name of each Airflow name that the code uses, unless it is prepared for its
    absence."""
    try:
        tree = ast.parse(text)
    except (SyntaxError, ValueError, RecursionError):  # the import reports it
        return
    imported, skipped = {"airflow": "airflow"}, set[ast.AST]()
    for node in ast.walk(tree):
        if (
            isinstance(node, ast.Try)
            and any(re.search("Import|Module", ast.dump(handler)[:99]) for handler in node.handlers)
        ) or (isinstance(node, ast.If) and re.search("TYPE_CHECKING|AIRFLOW_V", ast.dump(node.test))):
            skipped.update(ast.walk(node))
        elif isinstance(node, ast.ImportFrom) and node not in skipped and not node.level:
            for alias in node.names if (node.module or "").partition(".")[0] == "airflow" else ():
                imported[alias.asname or alias.name] = f"{node.module}.{alias.name}"
                yield node.lineno, f"{node.module}.{alias.name}".removesuffix(".*")
        elif isinstance(node, ast.Attribute) and node not in skipped and isinstance(node.ctx, ast.Load):
            first, _, rest = ast.unparse(node).partition(".")
            if first in imported and re.fullmatch(r"[\w.]+", rest):
                skipped.update(ast.walk(node))
                yield node.lineno, f"{imported[first]}.{rest}"
