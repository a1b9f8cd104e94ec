"""Implements the commands for an Airflow project as a whole."""

from pathlib import Path
from typing import Annotated

import typer

from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats
from cloudless.ctl.output.table import safe
from cloudless.errors import InvalidArgument
from cloudless.wording import counted


@command("import-settings")
def import_settings(
    app: App,
    *,
    directory: Annotated[str, typer.Argument(metavar="DIRECTORY", click_type=options.PathType())],
    overwrite: Annotated[bool, typer.Option("--overwrite", help="Also replace the keys that exist.")] = False,
    format: options.DataOutput = "table",
) -> None:
    """Store the connections, variables and passwords of an Airflow project as secrets.

    It reads the project's Compose file, Dockerfile, .env and airflow_settings.yaml, and runs nothing. Whatever may be
    confidential goes into the secrets `airflow-connections`, `airflow-variables` and `airflow`, which all DAGs of the
    namespace get. `apply` puts the other settings into the project's image.

    \b
    cloudlessctl workflow import-settings .
    cloudlessctl workflow import-settings dags/ --overwrite
    """
    from cloudless.ctl.resources.dags import files, stored_settings

    try:
        bundles, _ = files.divide([directory], recursive=False)
        confidential = bundles[0].confidential() if bundles else {}
    except OSError as error:
        raise InvalidArgument(f"cannot read {error.filename}: {error.strerror}") from None
    if not bundles:
        raise InvalidArgument(f"{directory} has no DAG files", remedy="name the project's directory, or its dags/")
    stored, items = stored_settings.read(app), []
    for warning in bundles[0].setup.warnings:
        app.note(safe(f"warning: {warning}"))
    for name, stated in confidential.items():
        kept = set() if overwrite else stored.keys()[name]
        if values := {
            key: setting.value.encode(errors="replace") for key, setting in stated.items() if key not in kept
        }:
            stored_settings.put(app, stored, name, values)
        items += [
            {"secret": name, "key": key, "file": str(setting.file), "stored": key in values}
            for key, setting in stated.items()
        ]
    if format != "table":
        formats.print_data(app, format, {"items": items})
        return
    for item in items:
        outcome = "stored" if item["stored"] else "exists, and is kept without --overwrite"
        app.print(safe(f"secret/{item['secret']}: {item['key']} {outcome}"))
    if not items:
        app.note("the project states no confidential settings")


@command("reimport")
def reimport(
    app: App,
    *,
    names: Annotated[tuple[str, ...], typer.Argument(metavar="[WORKFLOW...]")] = (),
    format: options.DataOutput = "table",
) -> None:
    """Import stored Airflow projects again, with the current variables and settings.

    A DAG file may read these while it is imported, to decide its tasks or its schedule. When one of them changes, `get
    workflows` shows the workflow as stale. This command needs none of the original files: a job imports the project
    from its image. It updates all DAGs of the project, adds new ones, and pauses those that are no longer defined.

    Without a name, it takes every project that is stale.

    \b
    cloudlessctl workflow reimport
    cloudlessctl workflow reimport billing
    """
    from cloudless.ctl.commands.workflow.building import reimporting

    outcomes = reimporting.reimport(app, [name.removeprefix("workflow/") for name in names])
    if format != "table":
        formats.print_data(app, format, {"items": [{"name": item.name, "changed": item.changed} for item in outcomes]})
    for outcome in outcomes if format == "table" else ():
        app.print(f"workflow/{outcome.name} {outcome.changed.replace('updated', 'configured')}")
    if not outcomes and not names:
        app.note("no workflow is stale")


@command("source")
def source(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="WORKFLOW")],
    directory: Annotated[str, typer.Argument(metavar="DIRECTORY", click_type=options.PathType())],
    generation: Annotated[
        int, typer.Option("--generation", min=0, metavar="N", show_default=False, help="That of an earlier version.")
    ] = 0,
    format: options.DataOutput = "table",
) -> None:
    """Write the Airflow project of a workflow into a new directory.

    A job reads the files from the project's image. They come with a requirements.txt and a compose.yaml that state what
    the image has, so `apply -f DIRECTORY` builds it again. What was left out of the image, such as .env, is not there.

    \b
    cloudlessctl workflow source billing restored/
    cloudlessctl workflow source billing before/ --generation 3
    """
    from cloudless.api import rpc
    from cloudless.api.v1 import workflow_pb2
    from cloudless.ctl.resources.dags import stored_project

    name, target = name.removeprefix("workflow/"), Path(directory)
    request = workflow_pb2.GetWorkflowVersionRequest(namespace=app.namespace, name=name, generation=generation)
    image = stored_project.image_of(rpc.GetWorkflowVersion(app.client, request).version.spec)
    workflow = rpc.GetWorkflow(app.client, workflow_pb2.GetWorkflowRequest(namespace=app.namespace, name=name)).workflow
    if image is None and not generation:
        image = stored_project.image_in(workflow)
    if image is None:
        remedy = f"`cloudlessctl get workflow {name} -o yaml` prints its manifest"
        raise InvalidArgument(f"workflow/{name} has no image of DAG files", remedy=remedy)
    stored_project.refuse_lost(workflow, image)
    try:
        if target.exists() and any(target.iterdir()):
            raise InvalidArgument(f"{directory} is not empty", remedy="name a new directory")
        project = stored_project.fetch(app, image, target)
        stored_project.write_setup(project.layout, target)
    except OSError as error:
        raise InvalidArgument(f"cannot write {error.filename or directory}: {error.strerror}") from None
    if format == "table":
        app.print(safe(f"{directory} has the {counted(len(project.code), 'file')} of workflow/{name}"))
    else:
        formats.print_data(app, format, {"image": image.reference, "files": sorted(project.code)})
