"""Plans and applies pasted text: manifests, Kubernetes manifests, a Compose file or a BPMN file."""

from __future__ import annotations

import asyncio
import errno
import json
import os
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from aiohttp import web

from cloudless.aio import work_pool
from cloudless.api.v1 import control_pb2, convert
from cloudless.client._calls.steps import Call
from cloudless.client._manifests import check_schemas
from cloudless.client._writes import write_calls
from cloudless.compose_settings import ComposeSettings
from cloudless.console.account import admit, ask
from cloudless.console.api_calls import json_of
from cloudless.console.exchange import Exchange, Form, answer, read_form
from cloudless.console.host import Api
from cloudless.core.syntax.labels import COMPOSE_PROJECT, COMPOSE_UNNAMED
from cloudless.deployed import compose_projects, compose_updates, kubernetes_kinds
from cloudless.deployed.compose_routes import former_routes
from cloudless.errors import CloudlessError, NotFound, PermissionDenied, Unauthenticated, from_code
from cloudless.manifest import Parsed, Source, parse
from cloudless.manifest.workstation import Workstation
from cloudless.request_size import check_request_size
from cloudless.resources import NAMESPACE, WORKLOAD, registered
from cloudless.transcoding.statuses import words_of
from cloudless.yamlfile.problem import Problem

BODY_BYTES_MAX: Final = 2**20
_FILE: Final = "manifest"
_NOTHING: Final = "; nothing was applied"
_USE_THE_CLI: Final = "apply it with `cloudlessctl apply -f`"
_SHOWN_MAX: Final = 100
_LIST_TIMEOUT_S: Final = 600  # calls have deadlines; this frees the thread if the event loop has stopped


class Pasted(Form, frozen=True):
    text: str
    namespace: str = ""
    project: str = ""
    variables: dict[str, str] = {}
    erase: bool = False  # protected data


@dataclass(frozen=True, slots=True)
class NoFiles(Workstation):
    """Has the variables that the user typed, and nothing of the server's machine."""

    def status(self, path: Path) -> os.stat_result | None:
        raise _no_files()

    def is_file(self, path: Path) -> bool:
        return False

    def read(self, path: Path) -> bytes:
        raise _no_files()

    def files_below(self, directory: Path) -> Iterator[tuple[Path, os.stat_result | None]]:
        raise _no_files()


def _no_files() -> OSError:
    return OSError(errno.EACCES, "the console has only the pasted text, so this needs `cloudlessctl apply -f`")


def read(pasted: Pasted, namespace: str) -> tuple[Parsed, list[Problem], list[Problem]]:
    """The documents, the problems and the warnings."""
    workstation = NoFiles(
        Path(compose_projects.PASTED_DIRECTORY), pasted.variables, ComposeSettings(project_name=pasted.project)
    )
    parsed = parse([Source(_FILE, pasted.text)], namespace=namespace, workstation=workstation)
    problems, warnings = list(parsed.problems), list(parsed.warnings)
    problems += [_at(each.line, "the console does not apply Node manifests", _USE_THE_CLI) for each in parsed.nodes]
    for build in parsed.builds:
        line = int(build.at.rpartition(":")[2])
        if build.may_pull:
            warnings.append(_at(line, f"the console builds nothing, so nodes pull {build.image}"))
        else:
            problems.append(_at(line, f"the console cannot build the image of {build.service}", _USE_THE_CLI))
    # Without a directory to name them after, all projects would share their volumes.
    if any(COMPOSE_UNNAMED in each.metadata.annotations for each in parsed.manifests) and any(
        COMPOSE_PROJECT in each.metadata.labels for each in _volumes(parsed)
    ):
        problems.append(_at(0, "a Compose project with volumes needs a name", "add `name:` at the top of the file"))
    if not problems and not parsed.manifests and not parsed.others:
        problems.append(_at(0, "there is no manifest to apply"))
    return parsed, problems, warnings


class _Deployed:
    """`check` and what it calls run in a thread, because the checks are shared with the blocking CLI."""

    def __init__(self, api: Api, loop: asyncio.AbstractEventLoop, warnings: list[Problem]) -> None:
        self._api, self._loop, self._warnings = api, loop, warnings

    def check(self, parsed: Parsed) -> None:
        """Raises Conflict."""
        compose_projects.check_projects(self, parsed.documents, consequence=_NOTHING)
        kubernetes_kinds.check_kinds(self, parsed.manifests, consequence=_NOTHING, applying=True)
        compose_updates.check(self, parsed, consequence=_NOTHING)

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
        self._warnings.append(_at(0, text.partition(": ")[2]))


async def plan(exchange: Exchange) -> web.Response:
    return await _serve(exchange, dry_run=True)


async def apply(exchange: Exchange) -> web.Response:
    return await _serve(exchange, dry_run=False)


async def _serve(exchange: Exchange, *, dry_run: bool) -> web.Response:
    api, loop = exchange.api, asyncio.get_running_loop()
    share = await admit(api, "ApplyWorkloads")  # every kind needs at least the role for workloads
    pasted = await read_form(exchange.request, Pasted, BODY_BYTES_MAX)
    namespace = pasted.namespace or exchange.host.namespace
    parsed, problems, warnings = await work_pool.run(share, read, pasted, namespace, size_bytes=BODY_BYTES_MAX)
    result: dict[str, Any] = {"resources": []}
    if not problems:
        documents = [each for each in parsed.documents if each.kind is not NAMESPACE]
        if any(each.required_schema() for each in documents):
            members = (await ask(api, "ListCoordinators")).coordinators
            check_schemas(members, documents, consequence=_NOTHING, program="console")
        deployed = _Deployed(api, loop, warnings)
        await asyncio.to_thread(deployed.check, parsed)
        writes = write_calls(documents, dry_run=dry_run, erase_data=pasted.erase)
        calls = await work_pool.run(share, lambda: list(writes))
        result["resources"] = await _write(api, calls, dry_run=dry_run)
        if not any("error" in each for each in result["resources"]):
            for kind, space, name in await asyncio.to_thread(former_routes, deployed, parsed):
                deployed.note(f"note: {kind.lower()}/{name} is deleted, because no label states its route any more")
                if not dry_run:
                    with suppress(NotFound):
                        await ask(api, f"Delete{kind}", namespace=space, name=name)
        if dry_run and not any("error" in each for each in result["resources"]):
            result["plan"] = await _placement(api, parsed, calls, warnings)
    return answer({"problems": _shown(problems), "warnings": _shown(warnings), **result})


async def _write(api: Api, calls: Sequence[tuple[str, Call]], *, dry_run: bool) -> list[dict[str, Any]]:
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
            else:
                resources.append(_resource(kind, named[0], response.changed))
    return resources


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
            warnings.append(_at(each.line, f"the placements below do not account for this {each.kind.singular}"))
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


def _at(line: int, message: str, remedy: str = "") -> Problem:
    return Problem(_FILE, line, 0, "", message, remedy)


def _shown(problems: Sequence[Problem]) -> list[dict[str, Any]]:
    if len(problems) > _SHOWN_MAX:
        problems = [*problems[:_SHOWN_MAX], _at(0, f"... and {len(problems) - _SHOWN_MAX} more")]
    return [
        {"line": int(each.line), "message": ": ".join(filter(None, (each.path, each.message))), "remedy": each.remedy}
        for each in problems
    ]
