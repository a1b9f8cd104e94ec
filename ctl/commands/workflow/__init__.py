"""Defines `workflow`, which validates, tests and builds workflows, and operates on their runs."""

from collections.abc import Mapping
from typing import Final

from cloudless.ctl.cli.tree import Group

# Name, location and one line of help. A command's module is imported on first use.
_COMMANDS: Final[Mapping[str, tuple[str, str]]] = {
    "validate": ("workflow.validating:validate", "Check workflow files, without a fabric."),
    "test": ("workflow.testing:run_tests", "Run a workflow with stubs, in virtual time."),
    "build": ("workflow.building.command:build", "Pack code and requirements into an image."),
    "import-settings": ("workflow.projects:import_settings", "Store an Airflow project's credentials as secrets."),
    "reimport": ("workflow.projects:reimport", "Import stored Airflow projects again."),
    "source": ("workflow.projects:source", "Get the files of an Airflow project back."),
    "runs": ("workflow.inspecting:runs", "List runs, with filters."),
    "history": ("workflow.inspecting:history", "List the history of a run."),
    "context": ("workflow.inspecting:context", "Show a run's input, variables and step outputs."),
    "versions": ("workflow.inspecting:versions", "List the versions of a workflow."),
    "incidents": ("workflow.inspecting:incidents", "List the steps that wait for an operator."),
    "resolve": ("workflow.operating:resolve", "Resolve incidents: retry, skip or fail their steps."),
    "cancel": ("workflow.operating:cancel", "Cancel a run."),
    "rerun": ("workflow.operating:rerun", "Run steps of a run again."),
    "migrate": ("workflow.operating:migrate", "Move a live run to the current version."),
    "set": ("workflow.operating:set_", "Set variables of a live run."),
    "move": ("workflow.operating:move", "Cancel steps of a live run and start others."),
    "send": ("workflow.triggering:send", "Send a message to runs, or start runs with it."),
    "pause": ("workflow.triggering:pause", "Pause a workflow's schedule."),
    "resume": ("workflow.triggering:resume", "Resume a paused schedule."),
    "pool": ("workflow.pool:pool", "List pools, or limit the tasks that run at a time."),
    "backfill": ("workflow.backfill:backfill", "Start runs for past due times of a schedule."),
}

workflow = Group(
    name="workflow",
    lazy=_COMMANDS,
    help="""Develop workflows and operate on their runs.

    \b
    cloudlessctl apply -f orders.yaml
    cloudlessctl run workflow/orders --wait
    cloudlessctl get runs
    cloudlessctl describe run/12
    """,
)
