"""Runs workflows on a coordinator. The pure engine that advances a run is `cloudless.workflow.engine`.

In the order in which a run meets them:

definitions  the Workflow kind: compiles a spec to a graph, and stores it as a version
triggers     starts runs from schedules, backfills, messages and datasets
inbound      serves the webhooks of BPMN processes
runs         commits each change of a run, leases tasks to workers and fires timers; start at `runs.engine`
jobs         keeps one job workload for each attempt of a `job` step, and takes its result
batches      keeps warm containers for each batch step, and hands them its items
artifacts    stores the inputs and results of batches on the coordinators' disks
builtin      keeps the built-in worker, which does the `http` and `ai` steps, in each namespace that needs one
sources      keeps built images on several nodes, and tells whether the import of a DAG file is stale
api          the RPCs of runs, human tasks and workers; retention and metrics
compat       Airflow's and Camunda's REST APIs, as translations to those RPCs

`core` has the records of the in-memory state.
docs/architecture.md follows one step from its start to its result.
"""

from typing import TYPE_CHECKING, Final

from cloudless.coordinator.core.subsystems import Loop, Subsystem

if TYPE_CHECKING:
    from cloudless.coordinator.rpc.backend import Backend
    from cloudless.coordinator.workflows.runs.engine import RunEngine


def loops_of(engine: RunEngine) -> list[Loop]:
    """Returns the engine followed by new instances of the background loops that depend on it."""
    from cloudless.coordinator.workflows.api.retention import Retention
    from cloudless.coordinator.workflows.api.telemetry import Telemetry
    from cloudless.coordinator.workflows.batches.controller import BatchController
    from cloudless.coordinator.workflows.builtin.controller import WorkerController
    from cloudless.coordinator.workflows.jobs.controller import StepJobController
    from cloudless.coordinator.workflows.runs.scheduler import RunScheduler
    from cloudless.coordinator.workflows.triggers.loop import TriggerLoop

    loops = (RunScheduler, TriggerLoop, StepJobController, BatchController, WorkerController, Retention, Telemetry)
    return [engine, *(loop(engine) for loop in loops)]


def _loops(backend: Backend) -> list[Loop]:
    """Returns the run engine's loops, the artifact sweeper and the image keeper."""
    from cloudless.coordinator.workflows.artifacts.files import ArtifactFiles
    from cloudless.coordinator.workflows.artifacts.sweeper import Sweeper
    from cloudless.coordinator.workflows.runs.engine import engine_of
    from cloudless.coordinator.workflows.sources.keeper import ImageKeeper

    engine = engine_of(backend)
    return [*loops_of(engine), Sweeper(engine, ArtifactFiles.of(backend.config)), ImageKeeper(backend)]


SUBSYSTEM: Final = Subsystem(
    state=("api", "definitions", "jobs", "runs"),
    api=("api", "artifacts", "batches", "builtin", "compat.airflow", "definitions", "inbound", "jobs", "triggers"),
    routes=("compat.airflow", "compat.camunda", "inbound"),
    loops=_loops,
)
