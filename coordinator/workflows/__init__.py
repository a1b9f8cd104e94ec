"""Workflows on a coordinator. The pure engine that advances a run is `cloudless.workflow.engine`.

In the order in which a run meets them:

definitions  the Workflow kind: compiles a spec to a graph, and stores it as a version
triggers     starts runs from schedules, backfills, messages and datasets
runs         commits each change of a run, leases tasks to workers and fires timers; start at `runs.engine`
jobs         keeps one job workload for each attempt of a `job` step, and takes its result
builtin      keeps the built-in worker, which does the `http` and `ai` steps, in each namespace that needs one
api          the RPCs of runs, human tasks and workers; retention and metrics
compat       Airflow's and Camunda's REST APIs, as translations to those RPCs

`loops` starts the background loops of these packages, and `core` has the records of the in-memory state.
docs/architecture.md follows one step from its start to its result.
"""

from typing import Final

from cloudless.coordinator.core.subsystems import Subsystem

SUBSYSTEM: Final = Subsystem(
    state=("api", "definitions", "jobs", "runs"),
    api=("api", "builtin", "compat.airflow", "definitions", "jobs", "triggers"),
    routes=("compat.airflow", "compat.camunda"),
)
