"""Plans and applies files: a Compose project, manifests, Kubernetes manifests or BPMN."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict
from typing import Any, Final, TypeVar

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
from cloudless.console.projects.pasted import NoFiles as NoFiles  # the released name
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
from cloudless.yamlfile.problem import Problem

T = TypeVar("T")

BODY_BYTES_MAX: Final = 6 * 2**20  # 4 MiB of files in base64
_SHOWN_MAX: Final = 100
_COMPARED_MAX: Final = 50  # resources


class _Page(sequence.FrontEnd):
    def awaiting_images(self, write: Callable[[], T]) -> T:
        """The page shows the progress and repeats its request, because a proxy would end a long one."""
        return write()


@contextmanager
def fabric_of(api: Api, namespace: str, warnings: list[Problem]) -> Iterator[Fabric]:
    """For a thread."""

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
    api, warnings = exchange.api, list[Problem]()
    share = await admit(api, "ApplyWorkloads")  # every kind needs at least the role for workloads
    pasted = (await read_form(exchange.request, Pasted, BODY_BYTES_MAX)).with_text_as_file()
    namespace = pasted.namespace or exchange.host.namespace
    base = await app_source.fetch(api, namespace, pasted.name, pasted.revision) if pasted.revision else None
    size_bytes = sum(len(each or b"") for each in pasted.files.values())
    result: dict[str, Any] = {"resources": [], "diffs": []}
    with fabric_of(api, namespace, warnings) as fabric:
        reading = await work_pool.run(share, read, pasted, namespace, fabric, base, size_bytes=size_bytes)
        warnings += reading.warnings
        if not reading.problems:
            deployment = await work_pool.run(share, _planned, fabric, reading, pasted, dry_run)
            done = await asyncio.to_thread(deployment.run)  # the handlers of its calls need the pool
            result |= {"resources": _resources(done), "findings": list(map(asdict, done.findings))}
            warnings += (problem(0, each.message, each.remedy) for each in done.findings)
            if dry_run and not any(each.error for each in done.outcomes):
                request = await work_pool.run(share, _placement, reading.parsed, warnings)
                result["plan"] = await _forecast(api, request)
                result["resourceDiffs"] = await work_pool.run(share, _resource_diffs, fabric, reading.parsed, done)
    if base is not None and dry_run:
        result["diffs"] = await work_pool.run(share, _source_diffs, base, reading)
    return answer({"problems": shown(reading.problems), "warnings": shown(warnings), **result})


def _planned(fabric: Fabric, reading: Reading, pasted: Pasted, dry_run: bool) -> sequence.Deployment:
    """Raises CloudlessError."""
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
    for name in (each.request.metadata.name for each in deployment.apps if not pasted.revision):
        if (app := compose_apps.find_app(fabric, fabric.namespace, name)) and app.history:
            remedy = "change it on its page, or use another name"
            raise AlreadyExists(f"namespace {fabric.namespace} already has an app {name}{NOTHING}", remedy=remedy)
    for orphan in () if pasted.revision else deployment.orphans:
        fabric.note(compose_apps.orphan_warning(orphan, "cloudlessctl compose up -d --remove-orphans"))
    return deployment


def _resources(result: sequence.Result) -> list[dict[str, object]]:
    """Raises an error that is of no single resource, or that denies the first."""
    errors = [each.error for each in result.outcomes]
    if (error := result.error) is not None and (
        error not in errors or (isinstance(error, PermissionDenied | Unauthenticated) and errors[0] is error)
    ):
        raise error
    return [
        {"kind": each.kind, "namespace": each.namespace, "name": each.name, "changed": each.changed}
        | ({"error": words_of(each.error)} if each.error else {})
        for each in result.outcomes
        if each.changed != "orphaned"
    ]


def _source_diffs(base: Revision, reading: Reading) -> list[dict[str, object]]:
    before = app_source.opened(base, {})
    before.files.update(reading.local.restored)
    return diffs.differences(app_source.contents(before), app_source.contents(reading.local))


def _resource_diffs(fabric: Fabric, parsed: Parsed, result: sequence.Result) -> list[dict[str, object]]:
    """Against what is stored, so that it also shows a manual change that the source undoes."""
    updated = {(each.kind, each.namespace, each.name) for each in result.outcomes if each.changed == "updated"}
    compared = [each for each in parsed.documents if (each.kind.name, *each.key) in updated]
    before, after = {}, {}
    for each in [each for each in compared if each.kind.name not in ("Secret", "App")][:_COMPARED_MAX]:
        if (stored := fabric.get(each.kind.name, *each.key)) is not None:
            name = f"{each.kind.singular}/{each.key[1]}"
            before[name] = to_yaml(to_manifest(each.kind, stored)).encode()
            after[name] = to_yaml(as_stored(fabric, each)).encode()
    return diffs.differences(before, after)


def _placement(parsed: Parsed, warnings: list[Problem]) -> control_pb2.PlanWorkloadsRequest:
    request = control_pb2.PlanWorkloadsRequest()
    for batch in workload_batches(parsed.manifests, dry_run=True):
        request.workloads.extend(batch.workloads)
    for volume in _volumes(parsed):
        planned = request.volumes.add(size_bytes=volume.spec.size_bytes, node=volume.spec.node)
        convert.fill(volume.metadata, planned.metadata)
    for each in parsed.others:
        if each.affects_placement and each.kind.name != "Volume":
            warnings.append(
                problem(each.line, f"the placements below do not account for this {each.kind.singular}", file=each.file)
            )
    return request


async def _forecast(api: Api, request: control_pb2.PlanWorkloadsRequest) -> object:
    response = control_pb2.PlanWorkloadsResponse()
    if request.workloads or request.volumes:
        response = await api.call("PlanWorkloads", request)
    return json.loads(await json_of(response))


def _volumes(parsed: Parsed) -> list[Any]:
    return [each for each in parsed.others if each.kind.name == "Volume"]


def shown(problems: Sequence[Problem]) -> list[dict[str, Any]]:
    if len(problems) > _SHOWN_MAX:
        problems = [*problems[:_SHOWN_MAX], problem(0, f"... and {len(problems) - _SHOWN_MAX} more")]
    return [
        {"file": each.file, "line": int(each.line), "remedy": each.remedy}
        | {"message": ": ".join(filter(None, (each.path, each.message)))}
        for each in problems
    ]
