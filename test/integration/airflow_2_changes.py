"""Runs under Airflow 3 with the runtime. Prints the snippets of standard input that neither work nor get a warning."""

import json
import sys
from types import SimpleNamespace

import pendulum
from airflow.sdk import DAG
from airflow_runtime.compat import changes, legacy, old_names

legacy.install()
now = pendulum.now()
run = SimpleNamespace(logical_date=now, data_interval_end=now, run_type="manual")
context, neglected = legacy.context_of(run, DAG("any")), []
for snippet in json.load(sys.stdin):
    if not any(changes.notices(snippet, is_old=True, exists=old_names.exists)):
        try:
            exec(snippet, scope := {})
            if "work" in scope:
                scope["work"].function(**context)
        except Exception as error:
            neglected.append(f"{snippet}: {error!r}")
print(json.dumps(neglected))
