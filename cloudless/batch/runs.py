"""Starts, reads and deletes the runs of a batch. Each has one page of items, and its history their outcomes."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

import msgspec

from cloudless.api import rpc
from cloudless.api.v1 import run_pb2, workflow_pb2
from cloudless.batch.core import artifacts
from cloudless.batch.core.batches import Item, Output
from cloudless.batch.remote import Remote
from cloudless.errors import FailedPrecondition, NotFound

PAGE_ITEMS_MAX: Final = 2000
PAGE_TEXT_BYTES_MAX: Final = 200 * 2**10  # below the limit of a run's input
PAGE_FILE_BYTES_MAX: Final = 64 * 2**20  # so that work starts while later files are sent
PAGE_SUPPLIED_BYTES_MAX: Final = 2**30  # the coordinators keep what passes them until its page is done
_SUCCEEDED, _FAILED, _ATTEMPT_FAILED = "step.succeeded", "step.failed", "attempt.failed"
_LIVE: Final = ("Queued", "Running")


class _Input(msgspec.Struct):
    items: list[Item] = []
    group: str = ""  # of the artifact with the items' files
    on_demand: bool = False  # the coordinators may lack the supplied ones


class _Error(msgspec.Struct):
    code: str = ""
    message: str = ""


class _Role(msgspec.Struct):
    role: str = ""


class _Detail(msgspec.Struct):
    output: Output | None = None
    info: Output | None = None
    error: _Error | None = None


class Outcome(NamedTuple):
    """Describes how an item has ended. `code` is empty for a success."""

    key: str
    output: Output
    code: str = ""
    message: str = ""


@dataclass(slots=True)
class Page:
    """Tracks one run. `open` has the positions of items without an outcome, and `failure` why the run ended early."""

    id: int
    groups: tuple[str, ...]  # of its artifacts
    keys: Sequence[str]
    open: set[int]
    on_demand: bool = False
    sequence: int = 0  # of the last record that was read
    is_live: bool = True
    failure: str = ""
    is_cancelled: bool = False
    attempts: dict[int, Output] = field(default_factory=dict)  # the last that failed, by position


def _page(run: run_pb2.WorkflowRun, given: _Input) -> Page:
    """Returns the page of a run, with all of its items still pending."""
    groups = tuple(filter(None, (given.group, artifacts.group_of(run.uid))))
    return Page(run.id, groups, [item.key for item in given.items], set(range(len(given.items))), given.on_demand)


def start(remote: Remote, items: list[Item], group: str, *, on_demand: bool = False) -> Page:
    """Starts a run for the items, with the group as its idempotency key, and returns its page."""
    given = _Input(items, group, on_demand)
    request = run_pb2.StartWorkflowRunRequest(
        namespace=remote.namespace, workflow=remote.workflow, input_json=msgspec.json.encode(given).decode(), key=group
    )
    return _page(remote.call(rpc.StartWorkflowRun, request).run, given)


def _listed(remote: Remote) -> list[run_pb2.WorkflowRun]:
    """Returns all runs of the batch's workflow, oldest first."""
    request = run_pb2.ListWorkflowRunsRequest(
        namespace=remote.namespace, workflow=remote.workflow, oldest_first=True, page_size=1000
    )
    found: list[run_pb2.WorkflowRun] = []
    while True:
        response = remote.call(rpc.ListWorkflowRuns, request)
        found += response.runs
        if not response.next_page_token:
            return found
        request.page_token = response.next_page_token


def _get(remote: Remote, run_id: int) -> run_pb2.WorkflowRun:
    return remote.call(rpc.GetWorkflowRun, run_pb2.GetWorkflowRunRequest(namespace=remote.namespace, id=run_id)).run


def existing(remote: Remote) -> Iterator[Page]:
    """Yields a page for each existing run of the batch's workflow, oldest first."""
    for listed in _listed(remote):
        with contextlib.suppress(NotFound, msgspec.DecodeError):  # deleted meanwhile, or not started by a batch
            run = _get(remote, listed.id)
            page = _page(run, msgspec.json.decode(run.input_json, type=_Input))
            page.is_live = run.phase in _LIVE
            yield page


def outcomes(remote: Remote, page: Page) -> list[Outcome]:
    """Returns a run's outcomes since the last call, and updates whether its page is live or has failed."""
    request = run_pb2.ListWorkflowRunHistoryRequest(
        namespace=remote.namespace, id=page.id, types=(_SUCCEEDED, _FAILED, _ATTEMPT_FAILED), page_size=1000
    )
    found: list[Outcome] = []
    try:
        while True:
            request.after = page.sequence
            response = remote.call(rpc.ListWorkflowRunHistory, request)
            found += filter(None, (_outcome(page, record) for record in response.records))
            if not response.next_page_token:
                break
        page.is_live = response.phase in _LIVE
        if not page.is_live and page.open:
            run = _get(remote, page.id)
            page.is_cancelled = run.phase == "Cancelled"
            page.failure = f"run {page.id} {'was cancelled' if page.is_cancelled else 'failed'}: {run.error.message}"
    except NotFound:
        page.is_live, page.failure = False, f"run {page.id} was deleted"
    page.failure = page.failure.removesuffix(": ")
    return found


def _outcome(page: Page, record: run_pb2.WorkflowRunRecord) -> Outcome | None:
    """Updates the page from one history record, and returns the outcome if that record ends an item."""
    page.sequence = record.sequence
    detail = msgspec.json.decode(record.detail_json or "{}", type=_Role)
    if detail.role != "item" or record.index >= len(page.keys):
        return None
    whole = msgspec.json.decode(record.detail_json, type=_Detail)
    if record.type == _ATTEMPT_FAILED:
        page.attempts[record.index] = whole.info or Output()
        return None
    page.open.discard(record.index)
    key, attempt = page.keys[record.index], page.attempts.pop(record.index, Output())
    if record.type == _SUCCEEDED:
        return Outcome(key, whole.output or Output())
    error = whole.error or _Error()
    return Outcome(key, attempt, error.code or "Failed", error.message)


def delete(remote: Remote, page: Page) -> None:
    """Deletes a run and then its artifacts, because a run that named deleted results would look damaged."""
    with contextlib.suppress(NotFound, FailedPrecondition):
        remote.call(rpc.DeleteWorkflowRun, run_pb2.DeleteWorkflowRunRequest(namespace=remote.namespace, id=page.id))
        remote.delete(page.groups)


def delete_workflow(remote: Remote, groups: Sequence[str] = ()) -> None:
    """Deletes the workflow and these artifact groups, unless it still has runs. Coordinators sweep what is left."""
    if not _listed(remote):
        remote.delete(groups)
        request = workflow_pb2.DeleteWorkflowRequest(namespace=remote.namespace, name=remote.workflow)
        with contextlib.suppress(NotFound, FailedPrecondition):
            remote.call(rpc.DeleteWorkflow, request)


def live(remote: Remote) -> list[int]:
    """Returns the ids of the batch's queued and running runs."""
    return [run.id for run in _listed(remote) if run.phase in _LIVE]


def cancel(remote: Remote) -> int:
    """Ends the live runs, and keeps their results. Returns their number."""
    for run_id in (ids := live(remote)):
        with contextlib.suppress(NotFound, FailedPrecondition):
            remote.call(rpc.CancelWorkflowRun, run_pb2.CancelWorkflowRunRequest(namespace=remote.namespace, id=run_id))
    return len(ids)
