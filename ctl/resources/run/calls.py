"""Names runs on the command line, and reads them from the API."""

import json
import shlex
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, Final

from cloudless.api import rpc
from cloudless.api.methods import Response, Unary
from cloudless.api.v1 import run_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.client import watch
from cloudless.ctl.output.formats import plain
from cloudless.ctl.resources import kinds
from cloudless.errors import NotFound

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from cloudless.workflow.engine.model.graph import Graph

FINISHED: Final = ("Succeeded", "Failed", "Cancelled")
_ID_DIGITS_MAX: Final = 18


def id_of(text: str) -> int:
    """Parses a run's id from `12` or `run/12`."""
    kind, slash, name = text.rpartition("/")
    named = not slash or kind.lower() in kinds.RUN.names
    if not (named and name.isascii() and name.isdigit() and len(name) <= _ID_DIGITS_MAX):
        raise usage(f"{text[:60]!r} is not a run", "give its number, as in run/12; `cloudlessctl get runs` lists them")
    return int(name)


def call(app: App, method: Unary[Any, Response], id: int, **fields: Any) -> Response:
    """Calls an RPC about the run with this id in the current namespace."""
    request = method.request(namespace=app.namespace, id=id, **fields)
    return method(app.client, request)


def get(app: App, name: str) -> Any:
    return call(app, rpc.GetWorkflowRun, id_of(name)).run


def newest(app: App, request: run_pb2.ListWorkflowRunsRequest, limit: int) -> tuple[list[run_pb2.WorkflowRun], bool]:
    """Returns up to `limit` runs, newest first, and whether there are more."""
    runs: list[Any] = []
    while len(runs) < limit:
        request.page_size = min(limit - len(runs), 1000)
        response = rpc.ListWorkflowRuns(app.client, request)
        runs += response.runs
        request.page_token = response.next_page_token
        if not request.page_token:
            break
    return runs, bool(request.page_token)


def history(app: App, id: int, step: str = "") -> list[run_pb2.WorkflowRunRecord]:
    """Fetches all pages of the run's history, optionally only for one step."""
    request = run_pb2.ListWorkflowRunHistoryRequest(namespace=app.namespace, id=id, step=step)
    return rpc.ListWorkflowRunHistory.pages(app.client, request)[0]


def changes(app: App, id: int, left_ms: Callable[[], int] | None = None) -> Iterator[run_pb2.WorkflowRun]:
    """Yields the run now and after each change, through any coordinator, until it has finished."""
    request = run_pb2.WatchWorkflowRunRequest(namespace=app.namespace, id=id)
    uid = ""
    # Each stream begins with the whole run, so there is no revision to resume from.
    for message in watch.follow(
        app.client, rpc.WatchWorkflowRun, lambda _: request, revision_of=lambda _: 1, left_ms=left_ms
    ):
        uid = uid or message.run.uid
        if message.run.uid != uid:
            raise NotFound(f"run/{id} is now another run: the fabric was restored from an older backup")
        yield message.run
        if message.run.phase in FINISHED:
            return


def graph_of(app: App, namespace: str, workflow: str, version: int) -> Graph:
    from cloudless.api.v1 import workflow_pb2
    from cloudless.workflow.engine.model import graph

    request = workflow_pb2.GetWorkflowVersionRequest(namespace=namespace, name=workflow, version=version)
    return graph.decode(rpc.GetWorkflowVersion(app.client, request).version.graph)


def data(message: Message) -> dict[str, Any]:
    """Converts a message for `-o json`: a field `xJson` becomes `x`, with its value inline."""

    def inline(values: dict[str, Any]) -> dict[str, object]:
        """Returns a copy in which each `*Json` field is parsed and loses that suffix."""
        found = {}
        for key, value in values.items():
            if key.endswith("Json"):
                found[key.removesuffix("Json")] = json.loads(value) if value else None
            elif isinstance(value, list):
                found[key] = [inline(item) if isinstance(item, dict) else item for item in value]
            else:
                found[key] = value
        return found

    return inline(plain(message))


def command(app: App, namespace: str, *words: object) -> str:
    """Returns a `cloudlessctl` command line for a hint, with the flags that select this fabric and namespace."""
    flags = [f"--{flag}={value}" for flag, value in _fabric_flags(app) if value]
    if namespace != (app.environment.get("CLOUDLESS_NAMESPACE") or app.context.namespace):
        flags += ["-n", namespace]
    return shlex.join(["cloudlessctl", *map(str, words), *flags])


def _fabric_flags(app: App) -> Iterator[tuple[str, object]]:
    """Yields the names and values of the flags `config`, `context` and `token-file`."""
    flags = app.settings.flags
    yield from (("config", flags.get("config_file")), ("context", flags.get("context")))
    yield "token-file", flags.get("token_file")
