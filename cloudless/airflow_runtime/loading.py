"""Imports a DAG file. Airflow's DagBag does the same, but loads the database models first."""

from __future__ import annotations

import hashlib
import importlib.util
import os
import sys
from typing import Any

from airflow.sdk import DAG
from airflow.sdk.definitions._internal.contextmanager import DagContext

from . import own_code


def dags_in(file: str) -> list[Any]:
    """Imports a DAG file, and returns its DAGs in the order of their ids. Raises whatever the file raises."""
    path = os.path.abspath(file)
    stem = os.path.splitext(os.path.basename(file))[0].replace(".", "_").replace("-", "_")
    # Operators recognise a DAG's module by this prefix.
    name = f"unusual_prefix_{hashlib.sha256(os.fsencode(file)).hexdigest()[:40]}_{stem}"
    spec = importlib.util.spec_from_file_location(name, path, loader=own_code.loader_of(name, path))
    assert spec is not None
    assert spec.loader is not None
    module = sys.modules[name] = importlib.util.module_from_spec(spec)
    DagContext.autoregistered_dags.clear()
    DagContext.current_autoregister_module_name = name
    spec.loader.exec_module(module)
    named = [value for value in vars(module).values() if isinstance(value, DAG)]
    found = {id(dag): dag for dag in (*named, *(dag for dag, _ in DagContext.autoregistered_dags))}
    for dag in found.values():
        dag.fileloc, dag.relative_fileloc = path, os.path.relpath(file, "dags")
        dag.resolve_template_files()
    return sorted(found.values(), key=lambda dag: dag.dag_id)
