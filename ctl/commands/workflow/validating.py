"""Implements `workflow validate`, which checks workflow files without a fabric."""

from typing import Annotated, Any

import typer

from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats
from cloudless.ctl.output.table import safe
from cloudless.ctl.resources import manifests
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.host import expression_libraries


@command("validate")
def validate(
    app: App,
    *,
    paths: Annotated[
        tuple[str, ...], typer.Argument(metavar="[FILE...]", click_type=options.PathType(allow_dash=True))
    ] = (),
    files: options.Manifests = (),
    recursive: options.Recursive = False,
    graph: Annotated[bool, typer.Option("--graph", help="Also draw each workflow's steps.")] = False,
    format: options.DataOutput = "table",
) -> None:
    """Check workflow manifests and BPMN files, without a fabric.

    Each problem is reported on stderr with its file and line, and the exit status is then 2. `apply --dry-run=server`
    also checks what depends on the fabric, such as policies.

    For a BPMN process, it also reports what a migration from Camunda needs: workers, called workflows, messages and
    users, and as warnings the settings that have no effect here.

    \b
    cloudlessctl workflow validate orders.yaml --graph
    cloudlessctl workflow validate -f workflows/ -o json
    """
    from cloudless.ctl.resources.run import drawing
    from cloudless.resources.workflow.bpmn.migration import requirements
    from cloudless.resources.workflow.compiler import compile_workflow
    from cloudless.resources.workflow.manifest import WorkflowManifest
    from cloudless.workflow.engine.model.graph import Graph

    if not paths and not files:
        raise usage("no file was given", "name files or directories, or - for stdin")
    with expression_libraries.borrowed():
        found = manifests.read_all(app, (*files, *paths), recursive=recursive).of(WorkflowManifest)
        workflows = [(doc, compile_workflow(doc.metadata, doc.spec)) for doc in found]
    if not found:
        remedy = "`cloudlessctl apply --dry-run` checks other kinds"
        raise InvalidArgument(f"there is no workflow in {', '.join((*files, *paths))}", remedy=remedy)
    items: list[dict[str, Any]] = []
    for doc, compiled in workflows:
        name = doc.metadata.name
        if compiled.definition is None:  # `read_all` has refused all but those that this installation cannot check
            raise FailedPrecondition(f"cannot check workflow/{name}: {compiled.violations[0]}", reason="FeatureMissing")
        steps = sum(not node.hidden for node in compiled.definition.nodes[1:])
        items.append({"name": name, "file": doc.file, "steps": steps, "warnings": list(map(str, compiled.warnings))})
        items[-1]["requirements"] = list(requirements(compiled.definition)) if doc.spec.bpmn else []
        if format == "table":
            app.print(f"workflow/{name} is valid: {steps} step{'' if steps == 1 else 's'}")
            for line in drawing.of_workflow(Graph(compiled.definition)) if graph else ():
                app.print(f"  {line}")
            for requirement in items[-1]["requirements"]:
                app.print(safe(f"  to use it, {requirement}"))
            for warning in compiled.warnings:
                app.note(safe(f"warning: workflow/{name}: {warning}"))
    if format != "table":
        formats.print_data(app, format, {"items": items})
