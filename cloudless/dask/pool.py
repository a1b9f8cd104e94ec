"""Keeps a cluster's workers running. Each is the only item of a run, so it can be started and ended alone.

Nodes take items for their free slots. Without a limit, a few runs therefore always wait, for the next device that joins
or wakes. A worker never resumes: once its link or its node is gone, its run is cancelled, and another takes its place.
"""

from __future__ import annotations

import contextlib
import functools
import math
import secrets
import tempfile
import threading
import time
from collections.abc import Callable, Collection
from concurrent.futures import Future
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cloudless.aio.backoff import Backoff
from cloudless.api import rpc
from cloudless.api.v1 import batch_pb2, control_pb2, run_pb2
from cloudless.archive.tarstream import BadArchive, Kind
from cloudless.batch import runs
from cloudless.batch.core import batches
from cloudless.batch.core.artifacts import Span
from cloudless.batch.model import MapSummary
from cloudless.batch.nodes import PATIENCE_S, NodeWatch, idleness
from cloudless.batch.outputs import received
from cloudless.batch.remote import Remote
from cloudless.batch.transfer.supply import Supply
from cloudless.dask.caller_files import CallerFiles
from cloudless.dask.worker import PORT_IN_USE, name_of
from cloudless.errors import FailedPrecondition, NotFound, PermissionDenied

WORKERS_MAX: Final = 1000  # as many as a coordinator lists
SPARE_RUNS: Final = 4
FAILURES_MAX: Final = 3  # before any worker has started
_BUSY_PERIOD_S: Final = 0.1
_PERIOD_S: Final = 1.0
_BUSY_S: Final = 5.0  # after a change, more usually follow
_LAST_WORDS_S: Final = 3.0  # for a worker that has crashed to report why
_RESULT_S: Final = 60.0  # for one that has run tasks to deliver its last files
_STRAGGLERS_S: Final = 5.0
_PORTS: Final = range(20_000, 30_000)  # below the node ports, and those that Linux assigns
_GONE: Final = ("Away", "Paused", "Frozen", "Stopping")
_CAUSES_MAX: Final = 5
_LAST_LINES: Final = 30  # Dask wraps the cause in errors of its own


@dataclass(slots=True)
class _Worker:
    page: runs.Page
    port: int
    is_placed: bool = False
    link: Future[None] | None = None  # done when the link has ended, with an error if there never was one
    end_s: float = math.inf  # when to cancel its run, once its link has ended


class Pool:
    """Starts and ends the workers. `run` blocks its thread. Other threads may set `limit`, add to `arrived`, and call
    `wake`, `dismiss` and `names`.

    `connect` opens a link to an address. `retire` ends idle workers until that many are left, and keeps their results.
    `files` gets what a worker has written and not sent when it ends.
    """

    def __init__(
        self,
        remote: Remote,
        supply: Supply,
        files: CallerFiles,
        *,
        connect: Callable[[str, control_pb2.PortForwardStart], Future[None]],
        retire: Callable[[int], Future[object]],
        note: Callable[[str], None],
    ) -> None:
        self._remote, self._connect, self._retire, self._note = remote, connect, retire, note
        self._supply, self._files = supply, files
        self.limit: int | None = None  # None: a worker for each slot
        self.arrived: set[str] = set()  # the names of the present workers that have reached the scheduler
        self._workers: dict[int, _Worker] = {}  # by run
        self._dismissed: set[str] = set()
        self._retiring: Future[object] | None = None
        self._woken, self._has_worked = threading.Event(), False
        self._failures, self._backoff = 0, Backoff(first_s=0.2, max_s=30.0)
        self._changed_s = self._start_s = self._ready_s = self._hopeful_s = time.monotonic()
        self._watch = NodeWatch(
            remote, MapSummary(remote.workflow, 0), lambda text: note(text.removesuffix("; Ctrl-C detaches"))
        )

    def names(self) -> set[str]:
        return {name_of(worker.port) for worker in list(self._workers.values())} - self._dismissed

    def dismiss(self, names: Collection[str]) -> None:
        """Ends these workers, and starts no others for them."""
        self._dismissed |= self.names().intersection(names)
        self.limit = len(self.names())
        self.wake()

    def wake(self) -> None:
        """Notes the time of a change, and wakes the pool's loop."""
        self._changed_s = time.monotonic()
        self._woken.set()

    def run(self, stop: threading.Event, ready: Future[None]) -> None:
        """Manages the workers until `stop` is set, and completes `ready` once the first are there. Raises
        CloudlessError if no worker can start, or the fabric refuses the cluster."""
        while not stop.is_set():
            self._woken.clear()
            self._has_worked |= bool(self.arrived)
            self._end_finished()
            self._follow(survey := self._remote.survey(running_max=WORKERS_MAX))
            self._resize(stop)
            if not ready.done() and self._is_ready(survey):
                ready.set_result(None)
            self._watch.check(has_worked=self._has_worked)
            self._supply.answers.access.ask_user(lambda _: None)
            self._supply.check(is_stuck=self._watch.is_stuck)
            self._check_nodes(survey)
            is_busy = time.monotonic() - self._changed_s < _BUSY_S or not ready.done()
            self._woken.wait(_BUSY_PERIOD_S if is_busy else _PERIOD_S)

    def finish(self) -> None:
        """Waits for the workers, which the scheduler has closed, and takes their last files."""
        until_s = time.monotonic() + _RESULT_S
        for worker in list(self._workers.values()):
            while name_of(worker.port) in self._files.workers:
                if outcomes := runs.outcomes(self._remote, worker.page):
                    self._take_result(worker, outcomes[0])
                    break
                if not worker.page.is_live or time.monotonic() > until_s:
                    break
                time.sleep(_BUSY_PERIOD_S / 2)
            self._files.forget(name_of(worker.port))

    def _check_nodes(self, survey: batch_pb2.ListBatchNodesResponse) -> None:
        """Raises FailedPrecondition if no node takes a first worker in time, so that `Cluster()` does not hang."""
        if self._has_worked or not self._watch.is_stuck:
            self._hopeful_s = time.monotonic()
        elif time.monotonic() - self._hopeful_s > PATIENCE_S:
            causes = (idleness(node.node, node.message or node.reason) for node in survey.nodes[:_CAUSES_MAX])
            remedy = "ask for less, or wait until a node takes work"
            raise FailedPrecondition(f"no node can run a worker: {'; '.join(causes)}", reason="NoNodes", remedy=remedy)

    def _is_ready(self, survey: batch_pb2.ListBatchNodesResponse) -> bool:
        """Returns whether the first workers are there. It waits a little for more, because joblib counts them once, and
        with one stays local."""
        if not self._has_worked:
            self._ready_s = time.monotonic() + _STRAGGLERS_S
            return self.limit == 0
        coming = [worker for worker in self._workers.values() if name_of(worker.port) not in self.arrived]
        willing = (node for node in survey.nodes if node.reason in ("", "Starting") or node.message == batches.FETCHING)
        has_idle_node = any(not node.items for node in willing)
        return time.monotonic() >= self._ready_s or not any(worker.is_placed or has_idle_node for worker in coming)

    def _end_finished(self) -> None:
        """Removes the workers that have finished or were dismissed, and reports their failures."""
        live = set(runs.live(self._remote))
        for worker in list(self._workers.values()):
            name = name_of(worker.port)
            is_due = name in self.arrived and time.monotonic() > worker.end_s
            if name in self._dismissed and name in self._files.workers and worker.link and worker.link.cancel():
                worker.end_s = time.monotonic() + _RESULT_S
            if worker.page.id not in live:
                has_arrived, failure = name in self.arrived, self._failure_of(worker)
                if worker.page.is_cancelled:  # the pool forgets the runs that it cancels itself
                    raise FailedPrecondition("it was cancelled in the fabric", reason="BatchEnded")
                self._end(worker)
                if failure and has_arrived:
                    self._note(f"warning: a Dask worker has failed: {failure}")
                elif failure:
                    self._failed(failure)
            elif is_due or (name in self._dismissed and name not in self._files.workers):
                self._end(worker)

    def _follow(self, survey: batch_pb2.ListBatchNodesResponse) -> None:
        """Opens links to the workers that have been placed, and ends those whose node is gone."""
        nodes = {node.node: node for node in survey.nodes}
        for item in survey.running:
            if (worker := self._workers.get(item.run)) is None or (node := nodes.get(item.node)) is None:
                continue
            if not worker.is_placed:
                worker.is_placed, self._changed_s = True, time.monotonic()
            if node.reason in _GONE:  # Dask itself would wait five minutes for its heartbeat
                self._end(worker)
            elif (link := worker.link) is None or (link.done() and not link.cancelled() and link.exception()):
                self._check_access(worker.link)
                start = control_pb2.PortForwardStart(
                    namespace=self._remote.namespace, replica_id=node.replica_id, port=worker.port
                )
                worker.link = self._connect(f"{item.node}:{worker.port}", start)
                worker.link.add_done_callback(functools.partial(self._on_link_end, worker))

    def _on_link_end(self, worker: _Worker, link: Future[None]) -> None:
        """Schedules a worker's removal after a short grace period, if its link ended without an error."""
        if not link.cancelled() and link.exception() is None:
            worker.end_s = time.monotonic() + (
                _RESULT_S if name_of(worker.port) in self._files.workers else _LAST_WORDS_S
            )
            self.wake()

    def _check_access(self, link: Future[None] | None) -> None:
        """Raises the link's error if it is PermissionDenied. Others pass, as when the worker does not listen yet."""
        if link is not None and isinstance(error := link.exception(), PermissionDenied):
            raise error

    def _resize(self, stop: threading.Event) -> None:
        """Starts spare workers up to the limit; above it, ends starting ones and retires running ones."""
        waiting = [worker for worker in self._workers.values() if not worker.is_placed]
        placed = len(self._workers) - len(waiting)
        limit = WORKERS_MAX if (asked := self.limit) is None else min(asked, WORKERS_MAX)
        wanted = min(placed + SPARE_RUNS, limit)
        while len(self._workers) < wanted and time.monotonic() >= self._start_s and not stop.is_set():
            self._start()
        excess = max(0, len(self._workers) - limit)
        starting = [worker for worker in self._workers.values() if name_of(worker.port) not in self.arrived]
        for worker in sorted(starting, key=lambda worker: worker.is_placed)[:excess]:
            self._end(worker)
        if excess > len(starting) and (self._retiring is None or self._retiring.done()):
            self._retiring = self._retire(limit)

    def _start(self) -> None:
        """Starts one worker as a new run, on a random port that no other worker uses."""
        port = secrets.choice(sorted(set(_PORTS) - {worker.port for worker in self._workers.values()}))
        key = secrets.token_hex(12)
        page = runs.start(self._remote, [batches.Item(str(port), 1, key)], f"in-{key}")
        self._workers[page.id] = _Worker(page, port)

    def _end(self, worker: _Worker) -> None:
        """Cancels and deletes a worker's run, and forgets the worker."""
        if worker.link is not None:
            worker.link.cancel()
        request = run_pb2.CancelWorkflowRunRequest(namespace=self._remote.namespace, id=worker.page.id)
        with contextlib.suppress(NotFound, FailedPrecondition):
            self._remote.call(rpc.CancelWorkflowRun, request)
        runs.delete(self._remote, worker.page)
        del self._workers[worker.page.id]
        self._files.forget(name_of(worker.port))
        self._has_worked |= name_of(worker.port) in self.arrived
        self.arrived.discard(name_of(worker.port))
        self._dismissed.discard(name_of(worker.port))
        self._changed_s = time.monotonic()

    def _failure_of(self, worker: _Worker) -> str:
        """Returns why a worker has ended, or nothing if neither it nor its node is at fault."""
        outcome = next(iter(runs.outcomes(self._remote, worker.page)), None)
        if outcome is None:
            return worker.page.failure
        lines = self._take_result(worker, outcome)
        if outcome.message.endswith(f"status {PORT_IN_USE}") or outcome.code in ("Lost", "Interrupted"):
            return ""
        if not outcome.code and name_of(worker.port) in self.arrived:
            return ""
        cause = outcome.message or "this machine could not connect to it"
        return "\n  ".join([f"on {outcome.output.node}, {cause}", *lines])

    def _take_result(self, worker: _Worker, outcome: runs.Outcome) -> list[str]:
        """Takes the files of a worker that has ended, and returns the last lines of its error output."""
        with tempfile.TemporaryDirectory() as scratch, contextlib.suppress(NotFound, BadArchive, OSError):
            archive = self._remote.read(Span.parse(outcome.output.artifact)) if outcome.output.artifact else ()
            result = received.receive(archive, Path(scratch, "result"))
            files = dict.fromkeys(("/".join(received.parts_of(name)) for name in result.notes.deleted), "")
            for written in result.written:
                if written.entry.kind is Kind.FILE:
                    received.set_date(written)
                    files["/".join(written.parts)] = str(written.content)
            self._files.put_rest(name_of(worker.port), files, has_failed=bool(outcome.code))
            if path := result.streams.get(batches.STDERR):
                return path.read_text(errors="replace").splitlines()[-_LAST_LINES:]
        return []

    def _failed(self, cause: str) -> None:
        """Counts a failed start and delays the next. Raises FailedPrecondition if no worker seems able to start."""
        self._failures += 1
        self._start_s = time.monotonic() + self._backoff.fail()
        is_another_starting = any(
            worker.link is not None and not worker.link.done() for worker in self._workers.values()
        )
        if not (self._has_worked or is_another_starting) and self._failures >= FAILURES_MAX:
            remedy = "check the packages and options of the cluster"
            raise FailedPrecondition(f"no Dask worker starts: {cause}", reason="WorkerCannotStart", remedy=remedy)
        if self._failures.bit_count() == 1 and self._has_worked:
            self._note(f"warning: a Dask worker did not start: {cause}")
