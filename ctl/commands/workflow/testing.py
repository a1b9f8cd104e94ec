"""Implements `workflow test`, which runs a workflow with stubs, in virtual time."""

import json
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from cloudless.core.syntax import quantity
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats, table
from cloudless.ctl.resources import manifests
from cloudless.host import expression_libraries
from cloudless.yamlfile.loader import BYTES_MAX

if TYPE_CHECKING:
    from cloudless.client._authoring.results import WorkflowTestResult
    from cloudless.client._authoring.scenario import Scenario
    from cloudless.client._authoring.tests import Suite


@command("test")
def run_tests(
    app: App,
    *,
    paths: Annotated[tuple[str, ...], typer.Argument(metavar="FILE...", click_type=options.PathType(allow_dash=True))],
    stubs: Annotated[str, options.path("--stubs", help="Tests: input, stubs and expectations.")] = "",
    against: Annotated[
        str,
        options.path(
            "--against", help="Compare outputs with a result saved by -o json, or with another version of the workflow."
        ),
    ] = "",
    ignore: Annotated[
        tuple[str, ...],
        typer.Option("--ignore", metavar="PATH", help="With --against: a path such as steps.*.output.id; repeatable."),
    ] = (),
    format: options.DataOutput = "table",
) -> None:
    """Run a workflow with stubs, in virtual time and without a fabric.

    The first workflow in the files is tested, and may call the others. Each YAML document of --stubs is one test. An
    ai step without a stub gets the mock provider. Exits with status 1 if a test fails or the outputs differ.

    \b
    input: {order: 7}
    stubs:
      load: [{error: Unreachable}, {output: {rows: 3}, after: 5m}]
      review: {output: {approved: true}}
    expect: {phase: Succeeded, steps: {load: {attempts: 2}}}

    \b
    cloudlessctl workflow test orders.yaml --stubs orders.test.yaml
    cloudlessctl workflow test orders.yaml --stubs orders.test.yaml --against old/orders.yaml
    """
    from cloudless.client._authoring import scenario

    if ignore and not against:
        raise usage("--ignore needs --against")
    scenarios = scenario.read(_read(stubs), stubs) if stubs else [scenario.Scenario()]
    with expression_libraries.borrowed():
        suite = _suite(app, paths)
        for case in scenarios:
            suite.check_stubs(case, case.stubs)
        results = [suite.run(case, {}) for case in scenarios]
        others = _others(app, against, scenarios) if against else None
    if others is not None:
        for result, other in zip(results, others, strict=True):
            try:
                result.problems.extend(result.differences(other, ignore=ignore))
            except KeyError, TypeError, AttributeError, RecursionError:
                raise usage(f"{against} is not a result of workflow test -o json") from None
    if format == "table":
        for position, result in enumerate(results, 1):
            _show(app, result, position, steps=len(results) == 1 or not result.passed)
    else:
        formats.print_data(app, format, {"items": [result.to_dict() for result in results]})
    if not all(result.passed for result in results):
        raise typer.Exit(1)


def _suite(app: App, paths: Sequence[str]) -> Suite:
    """Reads the workflow manifests at the paths into a test suite."""
    from cloudless.client._authoring.tests import Suite
    from cloudless.resources.workflow.manifest import WorkflowManifest

    return Suite(manifests.read_all(app, paths, recursive=False).of(WorkflowManifest))


def _read(file: str) -> bytes:
    """Returns the file's bytes, up to one more than the limit; an OS error raises a usage error."""
    try:
        with Path(file).open("rb") as opened:
            return opened.read(BYTES_MAX + 1)
    except OSError as error:
        raise usage(f"cannot read {file}: {error.strerror}") from None


def _others(app: App, path: str, scenarios: Sequence[Scenario]) -> list[Any]:
    """Returns the results to compare with: those saved at `path`, or those of running the workflow there."""
    try:
        saved = None if Path(path).is_dir() else json.loads(_read(path))
    except ValueError, RecursionError:
        saved = None
    if not isinstance(saved, dict) or not isinstance(saved.get("items"), list):
        suite = _suite(app, [path])
        return [suite.run(case, {}) for case in scenarios]
    if len(saved["items"]) != len(scenarios):
        message = f"the number of results in {path} is {len(saved['items'])}, and that of the tests is {len(scenarios)}"
        raise usage(message, "save the results again with -o json")
    return list(saved["items"])


def _show(app: App, result: WorkflowTestResult, position: int, *, steps: bool) -> None:
    """Prints a test's PASS or FAIL line, its warnings and problems, and optionally its steps."""
    name = result.name or f"workflow/{result.workflow}, test {position}"
    elapsed = quantity.format_age(result.elapsed_ms)
    app.print(table.safe(f"{'PASS' if result.passed else 'FAIL'} {name}: {result.phase} after {elapsed}"))
    if steps:
        rows = [(key, step["state"], step["attempts"], _outcome(step)) for key, step in result.steps.items()]
        table.show(app, ("STEP", "STATE", "ATTEMPTS", "RESULT"), rows)
    if steps and result.error:
        app.print(table.safe(f"error: {result.error['code']}: {result.error['message']}"))
    for line in (*(f"warning: check {warning}" for warning in result.warnings), *result.problems):
        app.print(table.safe(line))


def _outcome(step: dict[str, Any]) -> str:
    """Returns a step's error code or output, cut to 60 characters."""
    output = "" if step["output"] is None else json.dumps(step["output"], ensure_ascii=False)
    text = str(step["error"]["code"]) if step["error"] else output
    return text if len(text) <= 60 else text[:57] + "..."
