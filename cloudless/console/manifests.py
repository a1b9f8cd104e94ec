"""Plans and applies pasted text: manifests, Kubernetes manifests, a Compose file or a BPMN file."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Any, Final

from aiohttp import web

from cloudless.aio import work_pool
from cloudless.api.v1 import app_pb2, control_pb2, convert
from cloudless.client._calls.rpcs import rpcs
from cloudless.client._calls.steps import Call
from cloudless.client._manifests import check_schemas
from cloudless.client._writes import write_calls
from cloudless.compose_settings import ComposeSettings
from cloudless.console.account import admit, ask
from cloudless.console.api_calls import json_of
from cloudless.console.exchange import Exchange, answer, read_form
from cloudless.console.host import Api
from cloudless.console.pasted import USE_THE_CLI, Pasted, problem, read
from cloudless.console.pasted import NoFiles as NoFiles  # the released name
from cloudless.deployed import compose_apps, compose_projects, compose_updates, kubernetes_kinds
from cloudless.deployed.compose_requests import project_request, split_apps
from cloudless.deployed.compose_routes import former_routes
from cloudless.errors import CloudlessError, FailedPrecondition, NotFound, PermissionDenied, Unauthenticated, from_code
from cloudless.manifest import Parsed
from cloudless.manifest.compose_model import ComposeModel
from cloudless.request_size import check_request_size
from cloudless.resources import NAMESPACE, WORKLOAD, registered
from cloudless.transcoding.statuses import words_of
from cloudless.yamlfile.problem import Problem

BODY_BYTES_MAX: Final = 2**20
_NOTHING: Final = "; nothing was applied"
_SHOWN_MAX: Final = 100
_LIST_TIMEOUT_S: Final = 600  # calls have deadlines; this frees the thread if the event loop has stopped


class _Deployed:
    """Its methods run in a thread, because the checks are shared with the blocking CLI."""

    def __init__(self, api: Api, loop: asyncio.AbstractEventLoop) -> None:
        self._api, self._loop = api, loop
        self.warnings: list[Problem] = []

    def check(self, parsed: Parsed) -> None:
        """Raises Conflict."""
        compose_projects.check_projects(self, parsed.documents, consequence=_NOTHING)
        kubernetes_kinds.check_kinds(self, parsed.manifests, consequence=_NOTHING, applying=True)
        compose_updates.check(self, parsed, consequence=_NOTHING)

    def app_call(self, namespace: str, own: Parsed, model: ComposeModel, pasted: Pasted) -> tuple[str, Call]:
        """Raises FailedPrecondition if the app needs more than one write."""
        made = project_request(self, namespace, own, model, ComposeSettings(project_name=pasted.project))
        if made.joined or made.uploads:
            what = "a service joins the network of another, and must stop first" if made.joined else "it is too large"
            raise FailedPrecondition(f"the console cannot apply this project: {what}{_NOTHING}", remedy=USE_THE_CLI)
        for each in made.orphans:
            self.note(compose_apps.orphan_warning(each, "cloudlessctl compose up -d --remove-orphans"))
        made.request.erase_data, made.request.cause = pasted.erase, "console"
        return "App", rpcs()["ApplyApp"].call(made.request)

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
    pasted = await read_form(exchange.request, Pasted, BODY_BYTES_MAX)
    namespace = pasted.namespace or exchange.host.namespace
    deployed = _Deployed(api, loop)
    parsed, problems, found = await work_pool.run(share, read, pasted, namespace, deployed, size_bytes=BODY_BYTES_MAX)
    warnings = deployed.warnings
    warnings += found
    result: dict[str, Any] = {"resources": []}
    if not problems:
        documents = [each for each in parsed.documents if each.kind is not NAMESPACE]
        if any(each.required_schema() for each in documents):
            members = (await ask(api, "ListCoordinators")).coordinators
            check_schemas(members, documents, consequence=_NOTHING, program="console")
        await asyncio.to_thread(deployed.check, parsed)
        rest, projects = await work_pool.run(share, split_apps, parsed)

        def calls_of(part: Parsed) -> list[tuple[str, Call]]:
            written = [each for each in part.documents if each.kind is not NAMESPACE]
            return list(write_calls(written, dry_run=dry_run, erase_data=pasted.erase))

        calls = await work_pool.run(share, calls_of, rest)
        apps = [await asyncio.to_thread(deployed.app_call, namespace, *each, pasted) for each in projects]
        for _, call in apps:
            call.request.dry_run = dry_run
        result["resources"] = await _write(api, [*calls, *apps], warnings, dry_run=dry_run)
        if not any("error" in each for each in result["resources"]):
            for kind, space, name in await asyncio.to_thread(former_routes, deployed, rest):
                deployed.note(f"note: {kind.lower()}/{name} is deleted, because no label states its route any more")
                if not dry_run:
                    with suppress(NotFound):
                        await ask(api, f"Delete{kind}", namespace=space, name=name)
        if dry_run and not any("error" in each for each in result["resources"]):
            calls = await work_pool.run(share, calls_of, parsed) if apps else calls
            result["plan"] = await _placement(api, parsed, calls, warnings)
    return answer({"problems": _shown(problems), "warnings": _shown(warnings), **result})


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
        if each.changed in ("created", "updated", "unchanged"):
            yield {**_resource(each.kind, app, each.changed), "name": each.name}
        elif each.changed != "orphaned":
            fate = "is kept, with its data" if each.changed == "kept" else f"is {each.changed}"
            warnings.append(problem(0, f"{each.kind.lower()}/{each.name} is not in this version, and {fate}"))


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
            warnings.append(problem(each.line, f"the placements below do not account for this {each.kind.singular}"))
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


def _shown(problems: Sequence[Problem]) -> list[dict[str, Any]]:
    if len(problems) > _SHOWN_MAX:
        problems = [*problems[:_SHOWN_MAX], problem(0, f"... and {len(problems) - _SHOWN_MAX} more")]
    return [
        {"line": int(each.line), "message": ": ".join(filter(None, (each.path, each.message))), "remedy": each.remedy}
        for each in problems
    ]
