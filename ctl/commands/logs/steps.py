"""Prints the logs of the job steps of a workflow run."""

import contextlib
import sys
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import step_job_pb2, workflow_pb2
from cloudless.client._calls.resuming import RECONNECT_ATTEMPTS_MAX, log_may_return, reconnect_delay_ms
from cloudless.core.batch import BATCH_LABEL
from cloudless.ctl.app import App
from cloudless.ctl.output.table import safe
from cloudless.ctl.resources.run import calls
from cloudless.ctl.terminal import terminal
from cloudless.errors import CloudlessError, FailedPrecondition, NotFound, PermissionDenied

if TYPE_CHECKING:
    from cloudless.api.v1 import run_pb2

_AT_ONCE: Final = 32  # logs that are followed
_NOTE_DELAY_S: Final = 3.0
_LINE_BYTES_MAX: Final = 64 * 1024  # a longer line is written in pieces


@dataclass(frozen=True, slots=True)
class Source:
    step: str
    token: int = 0
    attempt: int = 0
    label: str = ""
    is_item: bool = False  # of a batch, whose two outputs are merged differently at each reading


class _DelayedNote:
    """Delays notes: every job waits briefly before it starts, which is worth reporting only if the wait lasts or
    nothing follows it."""

    def __init__(self, app: App, *, delay_s: float) -> None:
        self._app, self._delay_s = app, delay_s
        self._timer: threading.Timer | None = None
        self._note = ""

    def show(self, note: str) -> None:
        """Replaces a note that is not printed yet."""
        if self._timer is not None:
            self._timer.cancel()
        self._note = note
        if note and self._delay_s:
            self._timer = threading.Timer(self._delay_s, self.close)
            self._timer.daemon = True
            self._timer.start()
        else:
            self.close()

    def close(self) -> None:
        """Prints the pending note now, if there is one."""
        note, self._note = self._note, ""
        if note:
            self._app.note(note)


class StepLogs:
    """Prints a run's step logs. `tail` -1 means all lines; `prefix` None adds prefixes if there can be several logs."""

    def __init__(self, app: App, id: int, *, container: str, follow: bool, tail: int, prefix: bool | None) -> None:
        self._app, self._id = app, id
        self._container, self._follow, self._tail, self._prefix = container, follow, tail, prefix
        self._writing = threading.Lock()
        self._errors: list[CloudlessError] = []

    def show(self, step: str, *, token: int, attempt: int) -> int:
        """Shows one step or all: the last attempt of each visit and item. Returns the exit status."""
        run = calls.get(self._app, str(self._id))
        jobs = {job.id: job for job in run.steps if job.type == "job" and step in ("", job.id)}
        if not token and self._belongs_to_batch(run):
            listing = calls.command(self._app, run.namespace, "logs", f"batch/{run.workflow}")
            what = f"run/{run.id} is part of a batch, which has an output for each item"
            raise FailedPrecondition(what, reason="NotAJobStep", remedy=f"`{listing}` shows those that run")
        if token or (step and (not jobs or (jobs[step].visits <= 1 and not jobs[step].items))):
            self.copy(Source(step, token, attempt, step if self._prefix else ""))
            return 0
        if not jobs:
            history = calls.command(self._app, run.namespace, "workflow", "history", f"run/{run.id}")
            raise NotFound(f"run/{run.id} has no job step, and only job steps have logs", remedy=f"see `{history}`")
        sources = self._started(jobs, attempt)
        if self._follow and not attempt:
            self._follow_all(jobs, sources)
        else:
            for source in sources:
                self._copy_or_note(source)
            if not sources:
                self._app.note(f"no job of run/{run.id} has started" + (f" attempt {attempt}" if attempt else ""))
        return self._errors[0].exit_code if self._errors else 0

    def _belongs_to_batch(self, run: run_pb2.WorkflowRun) -> bool:
        """Returns whether the run's workflow still exists and has the batch label."""
        with contextlib.suppress(NotFound):
            request = workflow_pb2.GetWorkflowRequest(namespace=run.namespace, name=run.workflow)
            return BATCH_LABEL in rpc.GetWorkflow(self._app.client, request).workflow.metadata.labels
        return False

    def _started(self, jobs: dict[str, Any], attempt: int) -> list[Source]:
        """Returns a source for each token of these steps that has started: its last attempt, or the given one."""
        records = calls.history(self._app, self._id, next(iter(jobs)) if len(jobs) == 1 else "")
        found = {
            record.token: self._source(jobs[record.step], record.token, record.attempt, record.index)
            for record in records
            if record.type == "attempt.started" and record.step in jobs and attempt in (0, record.attempt)
        }
        return list(found.values())

    def _source(self, step: run_pb2.WorkflowRunStep, token: int, attempt: int, index: int) -> Source:
        """Returns the log source of a step's attempt, labelled with its item and attempt unless turned off."""
        label = step.id + (f" {index}" if step.items or index else "") + (f", attempt {attempt}" if attempt > 1 else "")
        return Source(step.id, token, attempt, "" if self._prefix is False else label)

    def _follow_all(self, jobs: dict[str, Any], started: list[Source]) -> None:
        """Follows the logs of the jobs concurrently, including those that start later, until the run ends."""
        threads: dict[tuple[int, int], threading.Thread] = {}
        places = threading.Semaphore(_AT_ONCE)

        def read(source: Source) -> None:
            """Prints one source's log or its error, and then releases its concurrency slot."""
            try:
                self._copy_or_note(source)
            except BrokenPipeError:  # the main thread notices it when it flushes
                pass
            finally:
                places.release()

        def start(sources: list[Source]) -> None:
            """Starts a reader thread for each source that has none, waiting for a free slot."""
            for source in sources:
                if (key := (source.token, source.attempt)) not in threads:
                    places.acquire()
                    threads[key] = threading.Thread(target=read, args=(source,), daemon=True)
                    threads[key].start()

        start(started)
        for run in calls.changes(self._app, self._id):
            jobs = {job.id: job for job in run.steps if job.id in jobs}
            running = (token for token in run.tokens if token.step in jobs and token.status == "running")
            start([self._source(jobs[token.step], token.id, token.attempt, token.index) for token in running])
        start(self._started(jobs, 0))  # those that began and ended between two messages
        for thread in threads.values():
            thread.join()

    def _copy_or_note(self, source: Source) -> None:
        """Prints the source's log, and reports and records an API error instead of raising it."""
        try:
            self.copy(source)
        except CloudlessError as error:
            if not (self._errors and isinstance(error, PermissionDenied)):  # a missing role fails every item
                self._app.note(safe(f"error: logs of {source.step}: {error.message}"))
            self._errors.append(error)

    def copy(self, source: Source) -> None:
        """Prints one log."""
        prefix, rest = f"[{safe(source.label)}] ".encode() if source.label else b"", b""
        by_line = bool(prefix) or sys.stdout.isatty()
        for data in self._chunks(source):
            if not by_line:
                self._write(data)
                continue
            *lines, rest = (rest + data).split(b"\n")
            if len(rest) > _LINE_BYTES_MAX:
                lines, rest = [*lines, rest], b""
            self._write(b"".join(prefix + line + b"\n" for line in lines))
        if rest:
            self._write(prefix + rest + b"\n")

    def _write(self, data: bytes) -> None:
        """Writes and flushes the data to stdout under a lock, sanitizing it only for a terminal."""
        with self._writing:
            sys.stdout.buffer.write(terminal.sanitize_lines(data) if sys.stdout.isatty() else data)
            sys.stdout.buffer.flush()

    def _chunks(self, source: Source) -> Iterator[bytes]:
        """Yields one log's data. After a disconnect, it rereads the attempt and skips the bytes already received."""
        request = step_job_pb2.GetStepLogsRequest(
            namespace=self._app.namespace,
            run=self._id,
            step=source.step,
            token=source.token,
            attempt=source.attempt,
            container=self._container,
            follow=self._follow,
            tail_lines=max(self._tail, 0),
        )
        had = failures = 0
        while True:
            position, notes = 0, _DelayedNote(self._app, delay_s=_NOTE_DELAY_S if self._follow else 0)
            messages, cancel = rpc.GetStepLogs(self._app.client, request)
            try:
                for message in messages:
                    request.token, request.attempt, failures = message.token, message.attempt, 0
                    notes.show(message.note and safe(f"note: {source.step}: {message.note}"))
                    yield message.data[max(had - position, 0) :]
                    position += len(message.data)
                    had = max(had, position)
                return
            except CloudlessError as error:
                failures += 1
                if not (self._follow and log_may_return(error)) or failures > RECONNECT_ATTEMPTS_MAX:
                    raise
            finally:
                notes.close()
                cancel()
            if had and (request.tail_lines or source.is_item):
                had = 0
                self._app.note(f"note: the log of {source.step} was interrupted; lines may be missing or repeat")
            time.sleep(reconnect_delay_ms(failures) / 1000)
