"""Plans and applies files: a Compose project, manifests, Kubernetes manifests or BPMN."""

import asyncio
import json
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict
from typing import Any, Final

from aiohttp import web

from cloudless.aio import work_pool
from cloudless.aio.from_thread import blocking
from cloudless.api.call import Call
from cloudless.api.v1 import control_pb2, convert
from cloudless.console.account import admit
from cloudless.console.api_calls import json_of
from cloudless.console.exchange import Exchange, answer, read_form
from cloudless.console.host import Api
from cloudless.console.projects import app_source, diffs
from cloudless.console.projects.app_source import Revision
from cloudless.console.projects.pasted import USE_THE_CLI as USE_THE_CLI
from cloudless.console.projects.pasted import Pasted, Reading, problem, read
from cloudless.deploy import NOTHING, compose_apps, sequence
from cloudless.deploy.fabric import Fabric
from cloudless.deploy.requests import manifests_source, workload_batches
from cloudless.deploy.versions import as_stored, to_manifest
from cloudless.errors import (
    AlreadyExists,
    PermissionDenied,
    Unauthenticated,
)
from cloudless.manifest import Parsed
from cloudless.manifest.encode import to_yaml
from cloudless.transcoding.statuses import words_of
from cloudless.yamlfile.problem import FileProblem

BODY_BYTES_MAX: Final = 6 * 2**20  # 4 MiB of files in base64
_SHOWN_MAX: Final = 100
_COMPARED_MAX: Final = 50  # resources


class _Page(sequence.FrontEnd):
    def awaiting_images[T](self, write: Callable[[], T]) -> T:
        """Calls `write` once, without waiting for images. The page shows the progress and repeats its request, because
        a proxy would end a long one."""
        return write()


@contextmanager
def fabric_of(api: Api, namespace: str, warnings: list[FileProblem]) -> Iterator[Fabric]:
    """Yields a blocking client of the API for use in a thread. Its notes are appended to `warnings`."""

    def show(text: str) -> None:
        warnings.append(problem(0, text.partition(": ")[2]))

    async def call(each: Call) -> Any:
        return await api.call(each.method, each.request)

    with blocking(call) as send:
        yield Fabric(send=send, show=show, namespace=namespace, program="console", is_local=False)


async def plan(exchange: Exchange) -> web.Response:
    return await _serve(exchange, dry_run=True)


async def apply(exchange: Exchange) -> web.Response:
    return await _serve(exchange, dry_run=False)


async def _serve(exchange: Exchange, *, dry_run: bool) -> web.Response:
    """Parses the request's files, applies them or only plans that, and answers with the result."""
    api, warnings = exchange.api, list[FileProblem]()
    share = await admit(api, "ApplyWorkloads")  # every kind needs at least the role for workloads
    pasted = (await read_form(exchange.request, Pasted, BODY_BYTES_MAX)).with_text_as_file()
    namespace = pasted.namespace or exchange.host.namespace
    base = await app_source.fetch(api, namespace, pasted.name, pasted.revision) if pasted.revision else None
    size_bytes = sum(len(data or b"") for data in pasted.files.values())
    result: dict[str, Any] = {"resources": [], "diffs": []}
    with fabric_of(api, namespace, warnings) as fabric:
        reading = await work_pool.run(share, read, pasted, namespace, fabric, base, size_bytes=size_bytes)
        warnings += reading.warnings
        if not reading.problems:
            deployment = await work_pool.run(share, _planned, fabric, reading, pasted, dry_run)
            done = await asyncio.to_thread(deployment.run)  # the handlers of its calls need the pool
            result |= {"resources": _resources(done), "findings": list(map(asdict, done.findings))}
            warnings += (problem(0, finding.message, finding.remedy) for finding in done.findings)
            if dry_run and not any(outcome.error for outcome in done.outcomes):
                request = await work_pool.run(share, _placement, reading.parsed, warnings)
                result["plan"] = await _forecast(api, request)
                result["resourceDiffs"] = await work_pool.run(share, _resource_diffs, fabric, reading.parsed, done)
    if base is not None and dry_run:
        result["diffs"] = await work_pool.run(share, _source_diffs, base, reading)
    return answer({"problems": shown(reading.problems), "warnings": shown(warnings), **result})


def _planned(fabric: Fabric, reading: Reading, pasted: Pasted, dry_run: bool) -> sequence.Deployment:
    """Prepares and checks the deployment of the parsed files, without running it. Raises CloudlessError."""
    is_app = pasted.name and not reading.parsed.projects
    options = sequence.Options(
        cause="console",
        settings=reading.local.settings,
        app=sequence.ManifestApp(pasted.name, manifests_source("console", reading.sources)) if is_app else None,
        dry_run=dry_run,
        erase_data=pasted.erase,
        allow_wider=pasted.widen,
        remove_orphans=bool(pasted.revision),
        expected_number=pasted.revision,
    )
    parsed = sequence.prepare(fabric, reading.parsed, options, sequence.FrontEnd())
    deployment = sequence.Deployment(fabric, parsed, options, _Page())
    deployment.refuse()
    for name in (planned.request.metadata.name for planned in deployment.apps if not pasted.revision):
        if (app := compose_apps.find_app(fabric, fabric.namespace, name)) and app.history:
            remedy = "change it on its page, or use another name"
            raise AlreadyExists(f"namespace {fabric.namespace} already has an app {name}{NOTHING}", remedy=remedy)
    for orphan in () if pasted.revision else deployment.orphans:
        fabric.note(compose_apps.orphan_warning(orphan, "cloudlessctl compose up -d --remove-orphans"))
    return deployment


def _resources(result: sequence.Result) -> list[dict[str, object]]:
    """Returns the outcome of each resource. Raises an error that is of no single resource, or that denies the first."""
    errors = [outcome.error for outcome in result.outcomes]
    if (error := result.error) is not None and (
        error not in errors or (isinstance(error, PermissionDenied | Unauthenticated) and errors[0] is error)
    ):
        raise error
    return [
        {"kind": outcome.kind, "namespace": outcome.namespace, "name": outcome.name, "changed": outcome.changed}
        | ({"error": words_of(outcome.error)} if outcome.error else {})
        for outcome in result.outcomes
        if outcome.changed != "orphaned"
    ]


def _source_diffs(base: Revision, reading: Reading) -> list[dict[str, object]]:
    """Returns the file diffs between the base revision's source and the files that were just read."""
    before = app_source.opened(base, {})
    before.files.update(reading.local.restored)
    return diffs.differences(app_source.contents(before), app_source.contents(reading.local))


def _resource_diffs(fabric: Fabric, parsed: Parsed, result: sequence.Result) -> list[dict[str, object]]:
    """Returns the diffs of updated resources against the stored ones, so they also show a manual change that is
    undone."""
    updated = {
        (outcome.kind, outcome.namespace, outcome.name) for outcome in result.outcomes if outcome.changed == "updated"
    }
    compared = [entry for entry in parsed.documents if (entry.kind.name, *entry.key) in updated]
    before, after = {}, {}
    for document in [entry for entry in compared if entry.kind.name not in ("Secret", "App")][:_COMPARED_MAX]:
        if (stored := fabric.get(document.kind.name, *document.key)) is not None:
            name = f"{document.kind.singular}/{document.key[1]}"
            before[name] = to_yaml(to_manifest(document.kind, stored)).encode()
            after[name] = to_yaml(as_stored(fabric, document)).encode()
    return diffs.differences(before, after)


def _placement(parsed: Parsed, warnings: list[FileProblem]) -> control_pb2.PlanWorkloadsRequest:
    """Builds the PlanWorkloads request, and adds a warning for each resource that the plan ignores."""
    request = control_pb2.PlanWorkloadsRequest()
    for batch in workload_batches(parsed.manifests, dry_run=True):
        request.workloads.extend(batch.workloads)
    for volume in _volumes(parsed):
        planned = request.volumes.add(size_bytes=volume.spec.size_bytes, node=volume.spec.node)
        convert.fill(volume.metadata, planned.metadata)
    for other in parsed.others:
        if other.affects_placement and other.kind.name != "Volume":
            warnings.append(
                problem(
                    other.line, f"the placements below do not account for this {other.kind.singular}", file=other.file
                )
            )
    return request


async def _forecast(api: Api, request: control_pb2.PlanWorkloadsRequest) -> object:
    """Calls PlanWorkloads, unless there is nothing to place, and returns its response as JSON data."""
    response = control_pb2.PlanWorkloadsResponse()
    if request.workloads or request.volumes:
        response = await api.call("PlanWorkloads", request)
    return json.loads(await json_of(response))


def _volumes(parsed: Parsed) -> list[Any]:
    return [other for other in parsed.others if other.kind.name == "Volume"]


def shown(problems: Sequence[FileProblem]) -> list[dict[str, Any]]:
    """Converts problems to JSON data for the page: at most `_SHOWN_MAX`, and then a count of the rest."""
    if len(problems) > _SHOWN_MAX:
        problems = [*problems[:_SHOWN_MAX], problem(0, f"... and {len(problems) - _SHOWN_MAX} more")]
    return [
        {"file": found.file, "line": int(found.line), "remedy": found.remedy}
        | {"message": ": ".join(filter(None, (found.path, found.message)))}
        for found in problems
    ]
