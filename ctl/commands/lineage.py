"""Implements `lineage`, which shows where a dataset comes from, what depends on it, and how fresh it is."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Annotated, Any

import typer

from cloudless.api import rpc
from cloudless.api.v1 import lineage_pb2 as pb
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats, table
from cloudless.ctl.output.times import age, instant_and_age, span
from cloudless.ctl.resources.describe import block, pair


@command("lineage")
def lineage(
    app: App,
    *,
    dataset: Annotated[str, typer.Argument(metavar="[DATASET]")] = "",
    depth: Annotated[
        int, typer.Option("--depth", metavar="STEPS", min=0, max=1000, help="Maximum depth; 0: no limit.")
    ] = 0,
    all_namespaces: options.AllNamespaces = False,
    format: options.DataOutput = "table",
) -> None:
    """Show a dataset's upstream and downstream datasets, and its last write.

    Datasets are the names in the `reads` and `writes` of workflow steps. Without one, the command lists them all.

    \b
    cloudlessctl lineage
    cloudlessctl lineage s3://lake/orders
    cloudlessctl lineage s3://lake/orders -A -o json
    """
    if not dataset:
        if depth:
            raise usage("--depth needs a dataset")
        _list(app, pb.ListDatasetsRequest(namespace=app.namespace, all_namespaces=all_namespaces), format)
        return
    request = pb.GetLineageRequest(namespace=app.namespace, all_namespaces=all_namespaces, dataset=dataset, depth=depth)
    response = rpc.GetLineage(app.client, request)
    if format != "table":
        formats.print_data(app, format, formats.plain(response))
        return
    app.print_lines(_described(response, "" if all_namespaces else app.namespace))
    if response.truncated:
        app.note("the lineage is too large to show in full; use --depth")


def _list(app: App, request: pb.ListDatasetsRequest, format: str) -> None:
    """Fetches all pages of datasets and prints them in the requested format."""
    datasets: list[Any] = []
    while True:
        response = rpc.ListDatasets(app.client, request)
        datasets += response.datasets
        if not response.next_page_token:
            break
        request.page_token = response.next_page_token
    header, empty = (
        ("DATASET", "WRITERS", "READERS", "WRITTEN", "STATUS"),
        "no workflow step declares `reads` or `writes`",
    )
    rows = [(item.name, len(item.writers), len(item.readers), *_status(item, response.now_ms)) for item in datasets]
    formats.print_list(app, format, map(formats.plain, datasets), header, rows, empty=empty)


def _status(dataset: pb.Dataset | None, now_ms: int) -> tuple[str, str]:
    """Returns the age of the dataset's last write, and a status word."""
    if dataset is None:
        return "-", "-"
    words = {
        "Stale": dataset.stale,
        "Failed": dataset.HasField("last_failure"),
        "Warned": dataset.last_write.warned,
        "Fresh" if dataset.freshness_ms else "Written": dataset.HasField("last_write"),
    }
    return age(dataset.last_write.time_ms, now_ms), next((word for word, holds in words.items() if holds), "-")


def _described(response: pb.GetLineageResponse, namespace: str) -> Iterator[str]:
    """Yields the lines that describe a dataset: freshness, last write, upstream and downstream."""
    dataset, now_ms = response.dataset, response.now_ms
    yield pair("Dataset", dataset.name)
    if dataset.freshness_ms:
        yield pair("Freshness", f"{'Stale' if dataset.stale else 'Fresh'}; the limit is {span(dataset.freshness_ms)}")
    written = dataset.HasField("last_write")
    yield from _write("Last write", dataset.last_write, namespace, now_ms) if written else [pair("Last write", "none")]
    if dataset.HasField("last_failure"):
        yield from _write("Last failure", dataset.last_failure, namespace, now_ms)
    known = {item.name: item for item in (dataset, *response.related)}
    upstream = [(edge.depth, edge.source, edge.step, edge.target) for edge in response.upstream]
    downstream = [(edge.depth, edge.target, edge.step, edge.source) for edge in response.downstream]
    yield from block("Upstream", _edges("WRITES", upstream, known, namespace, now_ms))
    yield from block("Downstream", _edges("READS", downstream, known, namespace, now_ms))


def _write(label: str, write: pb.DatasetWrite, namespace: str, now_ms: int) -> Iterator[str]:
    """Yields the lines that describe one write of a dataset: its time, run, step and checks."""
    by = f"run/{write.run}, step {_step_name(write.step, namespace)}"
    yield pair(label, f"{instant_and_age(write.time_ms, now_ms)} by {by}")
    results = {"failed": write.failed, "warned": write.warned, "passed": write.passed}
    if checks := "; ".join(f"{result}: {', '.join(names)}" for result, names in results.items() if names):
        yield pair("  Checks", checks)


def _edges(
    verb: str,
    edges: Sequence[tuple[int, str, pb.DatasetStep, str]],
    known: Mapping[str, pb.Dataset],
    namespace: str,
    now_ms: int,
) -> list[str]:
    """Returns the lines of a table of lineage edges, with `verb` as the last column's heading."""
    rows = [
        [
            table.safe(cell)
            for cell in (depth, far or "-", *_status(known.get(far), now_ms), _step_name(step, namespace), near)
        ]
        for depth, far, step, near in edges
    ]
    return table.layout(("DEPTH", "DATASET", "WRITTEN", "STATUS", "STEP", verb), rows) if rows else []


def _step_name(step: pb.DatasetStep, namespace: str) -> str:
    return ("" if step.namespace == namespace else f"{step.namespace}/") + f"{step.workflow}/{step.step}"
