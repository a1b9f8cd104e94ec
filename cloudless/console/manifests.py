"""Plans and applies files: a Compose project, manifests, Kubernetes manifests or BPMN."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Any, Final

from aiohttp import web

from cloudless.aio import work_pool
from cloudless.api.v1 import app_pb2, control_pb2, convert
from cloudless.client._apps import app_request
from cloudless.client._calls.rpcs import rpcs
from cloudless.client._calls.steps import Call
from cloudless.client._manifests import check_schemas
from cloudless.client._writes import write_calls
from cloudless.console import app_source, diffs
from cloudless.console.account import admit, ask
from cloudless.console.api_calls import json_of
from cloudless.console.app_source import Revision
from cloudless.console.exchange import Exchange, answer, read_form
from cloudless.console.host import Api
from cloudless.console.pasted import USE_COMPOSE, Pasted, Reading, problem, read
from cloudless.console.pasted import USE_THE_CLI as USE_THE_CLI
from cloudless.console.pasted import NoFiles as NoFiles  # the released name
from cloudless.deployed import compose_apps, compose_projects, compose_updates, kubernetes_kinds
from cloudless.deployed.compose_requests import project_request, split_apps
from cloudless.deployed.compose_routes import former_routes
from cloudless.deployed.versions import as_stored, to_manifest
from cloudless.errors import (
    AlreadyExists,
    CloudlessError,
    FailedPrecondition,
    NotFound,
    PermissionDenied,
    Unauthenticated,
    from_code,
)
from cloudless.manifest import Parsed
from cloudless.manifest.encode import to_yaml
from cloudless.request_size import check_request_size
from cloudless.resources import NAMESPACE, WORKLOAD, registered
from cloudless.resources.document import Document
from cloudless.transcoding.statuses import words_of
from cloudless.yamlfile.problem import Problem

BODY_BYTES_MAX: Final = 6 * 2**20  # 4 MiB of files in base64
_NOTHING: Final = "; nothing was applied"
_SHOWN_MAX: Final = 100
_COMPARED_MAX: Final = 50  # resources
_LIST_TIMEOUT_S: Final = 600  # calls have deadlines; this frees the thread if the event loop has stopped


class DeployedResources:
    """Its methods run in a thread, because the checks are shared with the blocking CLI."""

    def __init__(self, api: Api, loop: asyncio.AbstractEventLoop) -> None:
        self._api, self._loop = api, loop
        self.warnings: list[Problem] = []

    def check(self, parsed: Parsed, *, orphans_stay: bool) -> None:
        """Raises Conflict."""
        compose_projects.check_projects(self, parsed.documents, consequence=_NOTHING)
        kubernetes_kinds.check_kinds(self, parsed.manifests, consequence=_NOTHING, applying=True)
        compose_updates.check(self, parsed, consequence=_NOTHING, orphans_stay=orphans_stay)

    def app_calls(self, namespace: str, reading: Reading, pasted: Pasted) -> tuple[Parsed, list[Call]]:
        """The documents of no app, and the writes of the app, of which ApplyApp is the last. Raises CloudlessError."""
        rest, projects = split_apps(reading.parsed)
        if projects:
            made = project_request(self, namespace, *projects[0], reading.local.settings)
            request, uploads = made.request, made.uploads
            if made.joined:
                what = "a service joins the network of another, and must stop first"
                raise FailedPrecondition(f"the console cannot apply this project: {what}{_NOTHING}", remedy=USE_COMPOSE)
            for each in () if pasted.revision else made.orphans:
                self.note(compose_apps.orphan_warning(each, "cloudlessctl compose up -d --remove-orphans"))
            request.keep_orphans = not pasted.revision
        elif pasted.name:
            files = {each.name: each.data for each in reading.sources}
            source = app_pb2.AppSource(type="manifests", origin="console", files=files)  # type: ignore[arg-type]
            request, uploads = app_request(pasted.name, namespace, rest.documents, source)
            rest = Parsed.from_documents((), ())
        else:
            return rest, []
        name = request.metadata.name
        if not pasted.revision and (app := compose_apps.find_app(self, namespace, name)) and app.history:
            remedy = "change it on its page, or use another name"
            raise AlreadyExists(f"namespace {namespace} already has an app {name}{_NOTHING}", remedy=remedy)
        request.erase_data, request.cause, request.expected_number = pasted.erase, "console", pasted.revision
        return rest, [*map(rpcs()["PutConfigMap"].call, uploads), rpcs()["ApplyApp"].call(request)]

    def listed(self, kind: str, keys: Iterable[tuple[str, str]], label: str) -> Iterator[Any]:
        plural = (WORKLOAD if kind == WORKLOAD.name else registered(kind)).plural_name
        for namespace in sorted({namespace for namespace, _ in keys}):
            options = {"namespace": namespace, "label_selector": label}
            while True:
                fields: dict[str, Any] = options if kind == "Secret" else {"options": options}
                asked = asyncio.run_coroutine_threadsafe(ask(self._api, f"List{plural}", **fields), self._loop)
                page = asked.result(_LIST_TIMEOUT_S)
                yield from getattr(page, plural.lower())
                if not page.next_page_token:
                    break
                options["page_token"] = page.next_page_token

    def note(self, text: str) -> None:
        self.warnings.append(problem(0, text.partition(": ")[2]))


async def plan(exchange: Exchange) -> web.Response:
    return await _serve(exchange, dry_run=True)


async def apply(exchange: Exchange) -> web.Response:
    return await _serve(exchange, dry_run=False)


async def _serve(exchange: Exchange, *, dry_run: bool) -> web.Response:
    api, loop = exchange.api, asyncio.get_running_loop()
    share = await admit(api, "ApplyWorkloads")  # every kind needs at least the role for workloads
    pasted = (await read_form(exchange.request, Pasted, BODY_BYTES_MAX)).with_text_as_file()
    namespace = pasted.namespace or exchange.host.namespace
    base = await app_source.fetch(api, namespace, pasted.name, pasted.revision) if pasted.revision else None
    deployed, size_bytes = DeployedResources(api, loop), sum(len(each or b"") for each in pasted.files.values())
    reading = await work_pool.run(share, read, pasted, namespace, deployed, base, size_bytes=size_bytes)
    parsed, warnings = reading.parsed, deployed.warnings
    warnings += reading.warnings
    result: dict[str, Any] = {"resources": [], "diffs": []}
    if not reading.problems:
        documents = [each for each in parsed.documents if each.kind is not NAMESPACE]
        if any(each.required_schema() for each in documents):
            members = (await ask(api, "ListCoordinators")).coordinators
            check_schemas(members, documents, consequence=_NOTHING, program="console")
        await asyncio.to_thread(deployed.check, parsed, orphans_stay=base is None)
        rest, of_app = await work_pool.run(share, deployed.app_calls, namespace, reading, pasted)

        def calls_of(part: Parsed) -> list[tuple[str, Call]]:
            written = [each for each in part.documents if each.kind is not NAMESPACE]
            return list(write_calls(written, dry_run=dry_run, erase_data=pasted.erase))

        calls = await work_pool.run(share, calls_of, rest)
        if of_app:
            calls.append(("App", await _uploaded(api, of_app, dry_run=dry_run)))
        resources = result["resources"] = await _write(api, calls, warnings, dry_run=dry_run)
        if not any("error" in each for each in resources):
            for kind, space, name in await asyncio.to_thread(former_routes, deployed, rest):
                deployed.note(f"note: {kind.lower()}/{name} is deleted, because no label states its route any more")
                if not dry_run:
                    with suppress(NotFound):
                        await ask(api, f"Delete{kind}", namespace=space, name=name)
            if dry_run:
                calls = await work_pool.run(share, calls_of, parsed) if of_app else calls
                result["plan"] = await _placement(api, parsed, calls, warnings)
                result["resourceDiffs"] = await _resource_diffs(api, share, documents, resources)
    if base is not None and dry_run:
        result["diffs"] = await work_pool.run(share, _source_diffs, base, reading)
    return answer({"problems": shown(reading.problems), "warnings": shown(warnings), **result})


async def _uploaded(api: Api, calls: Sequence[Call], *, dry_run: bool) -> Call:
    """Writes the large uploads of an app once its dry run has passed, and returns its ApplyApp."""
    *uploads, last = calls
    if uploads and not dry_run:
        last.request.dry_run = True
        for call in (last, *uploads):
            await api.call(call.method, call.request)
    last.request.dry_run = dry_run
    return last


def _source_diffs(base: Revision, reading: Reading) -> list[dict[str, Any]]:
    before = app_source.opened(base, {})
    before.files.update(reading.local.restored)
    return diffs.differences(app_source.contents(before), app_source.contents(reading.local))


async def _resource_diffs(
    api: Api, share: str, documents: Sequence[Document], resources: Sequence[dict[str, Any]]
) -> list[dict[str, Any]]:
    """Against what is stored, so that it also shows a manual change that the source undoes."""
    updated = {(each["kind"], each["namespace"], each["name"]) for each in resources if each["changed"] == "updated"}
    compared = [each for each in documents if (each.kind.name, *each.key) in updated]
    pairs = []
    for each in [each for each in compared if each.kind.name not in ("Secret", "App")][:_COMPARED_MAX]:
        with suppress(NotFound):
            found = await ask(api, f"Get{each.kind.name}", namespace=each.key[0], name=each.key[1])
            pairs.append((f"{each.kind.singular}/{each.key[1]}", each, getattr(found, each.kind.singular)))

    def compare() -> list[dict[str, Any]]:
        before = {name: to_yaml(to_manifest(each.kind, stored)).encode() for name, each, stored in pairs}
        after = {name: to_yaml(as_stored(each, stored)).encode() for name, each, stored in pairs}
        return diffs.differences(before, after)

    return await work_pool.run(share, compare)


async def _write(
    api: Api, calls: Sequence[tuple[str, Call]], warnings: list[Problem], *, dry_run: bool
) -> list[dict[str, Any]]:
    """Like `cloudlessctl apply`, it stops at a refused resource that later ones may need."""
    for _, call in calls:  # before the first write
        check_request_size(call.request)
    resources: list[dict[str, Any]] = []
    for kind, call in calls:
        named = [each.metadata for each in (call.request.workloads if kind == WORKLOAD.name else [call.request])]
        try:
            response = await api.call(call.method, call.request)
        except CloudlessError as error:
            if isinstance(error, PermissionDenied | Unauthenticated) and not resources:
                raise
            resources += [_resource(kind, each, "", error) for each in named]
            if not dry_run:
                break
        else:
            if kind == WORKLOAD.name:
                resources += [_resource(kind, each, each.changed, _error_of(each)) for each in response.outcomes]
            elif isinstance(response, app_pb2.ApplyAppResponse):
                resources += _members(named[0], response, warnings)
            else:
                resources.append(_resource(kind, named[0], response.changed))
    return resources


def _members(app: Any, response: Any, warnings: list[Problem]) -> Iterator[dict[str, Any]]:
    warnings += [problem(0, each) for each in response.warnings]
    yield _resource("App", app, response.changed)
    for each in response.changes:
        if each.changed != "orphaned":
            yield {**_resource(each.kind, app, each.changed), "name": each.name}


async def _placement(api: Api, parsed: Parsed, calls: Sequence[tuple[str, Call]], warnings: list[Problem]) -> Any:
    request = control_pb2.PlanWorkloadsRequest()
    for kind, call in calls:
        if kind == WORKLOAD.name:
            request.workloads.extend(call.request.workloads)
    for volume in _volumes(parsed):
        planned = request.volumes.add(size_bytes=volume.spec.size_bytes, node=volume.spec.node)
        convert.fill(volume.metadata, planned.metadata)
    for each in parsed.others:
        if each.affects_placement and each.kind.name != "Volume":
            warnings.append(
                problem(each.line, f"the placements below do not account for this {each.kind.singular}", file=each.file)
            )
    response = control_pb2.PlanWorkloadsResponse()
    if request.workloads or request.volumes:
        response = await api.call("PlanWorkloads", request)
    return json.loads(await json_of(response))


def _volumes(parsed: Parsed) -> list[Any]:
    return [each for each in parsed.others if each.kind.name == "Volume"]


def _error_of(outcome: Any) -> CloudlessError | None:
    if not outcome.error_code:
        return None
    return from_code(
        outcome.error_code, outcome.error_message, reason=outcome.error_reason, remedy=outcome.error_remedy
    )


def _resource(kind: str, named: Any, changed: str, error: CloudlessError | None = None) -> dict[str, Any]:
    resource = {"kind": kind, "namespace": named.namespace, "name": named.name, "changed": changed}
    return resource if error is None else {**resource, "error": words_of(error)}


def shown(problems: Sequence[Problem]) -> list[dict[str, Any]]:
    if len(problems) > _SHOWN_MAX:
        problems = [*problems[:_SHOWN_MAX], problem(0, f"... and {len(problems) - _SHOWN_MAX} more")]
    return [
        {"file": each.file, "line": int(each.line), "remedy": each.remedy}
        | {"message": ": ".join(filter(None, (each.path, each.message)))}
        for each in problems
    ]
