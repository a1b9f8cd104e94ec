"""Adapts Dask's scheduler to workers that vanish with their devices, and that have their own copies of files."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Final

import distributed
from dask.task_spec import DataNode, Task
from distributed.comm.core import CommClosedError
from distributed.http.utils import get_handlers
from distributed.protocol.serialize import Serialized, merge_and_deserialize
from distributed.versions import get_versions
from tornado import web
from tornado.httputil import HTTPServerRequest

from cloudless.dask.caller_files import CallerFiles

_AHEAD_S: Final = 0.5
_AHEAD_MAX: Final = 64
_SCATTER_ATTEMPTS: Final = 5
_SCATTER_WAIT_S: Final = 60.0  # for a worker, while the last one is being replaced


def saturation(duration_s: float, *, configured: float) -> float:
    """Returns how many tasks of this duration a worker holds. A negative duration is not known yet."""
    return max(configured, min(_AHEAD_MAX, _AHEAD_S // max(duration_s, 1e-3))) if duration_s >= 0 else configured


class _DashboardLoader(web.Application):
    """Adds the dashboard's pages when the first is requested, because importing Bokeh delays a cluster's start."""

    def __init__(self, scheduler: distributed.Scheduler) -> None:
        super().__init__()
        self._scheduler, self._has_loaded = scheduler, False

    def find_handler(self, request: HTTPServerRequest, **options: object) -> Any:
        """Loads the dashboard on the first request, and returns None, so that Dask asks the next applications."""
        if not self._has_loaded:
            self._has_loaded, scheduler = True, self._scheduler
            try:
                from distributed.dashboard.scheduler import connect
            except ImportError:
                routes = get_handlers(scheduler, ["distributed.http.scheduler.missing_bokeh"])
                scheduler.http_application.add_application(web.Application(routes))
            else:
                connect(scheduler.http_application, scheduler.http_server, scheduler, prefix="/")
        return None


class Scheduler(distributed.Scheduler):
    def __init__(self, *, dashboard: bool, files: CallerFiles, **options: Any) -> None:
        """Creates the scheduler, with a dashboard that is loaded on demand if one is wanted."""
        super().__init__(dashboard=False, **options)
        if dashboard:
            self.http_application.add_application(_DashboardLoader(self))
        self._configured_saturation, self._files = self.WORKER_SATURATION, files
        self.handlers.update(
            begin_files=files.begin, get_files=files.get, end_files=files.end, put_files=self._put_files
        )

    async def add_client(self, comm: Any, client: str, versions: dict[str, Any]) -> None:
        """Looks for changed files before the tasks of a message are submitted, once for all of them."""
        read = comm.read

        async def read_and_compare(*arguments: Any, **options: Any) -> Any:
            messages = await read(*arguments, **options)
            if any(isinstance(message, dict) and message.get("op") == "update-graph" for message in messages):
                if self._files.compare():  # a worker unpickles a task when it arrives
                    await self.broadcast(msg={"op": "fetch_files"}, on_error="ignore")
                self._announce_files()
            return messages

        comm.read = read_and_compare
        await super().add_client(comm, client, versions)

    def _put_files(self, worker: str, key: Any, batch: Sequence[Any]) -> str:
        problem = self._files.put(worker, key, batch)
        if (task := self.tasks.get(key)) is not None and task.dependents:
            self._announce_files()
        return problem

    def _announce_files(self) -> None:
        if self._files.has_news():
            for address in self.workers:
                self.worker_send(address, {"op": "files-changed"})

    def stimulus_queue_slots_maybe_opened(self, *, stimulus_id: str) -> None:
        """Gives workers more short tasks ahead than Dask would, because each message passes a coordinator."""
        duration_s = self.queued.peek().prefix.duration_average if self.queued else -1.0
        if (wanted := saturation(duration_s, configured=self._configured_saturation)) != self.WORKER_SATURATION:
            self.WORKER_SATURATION = wanted
            for worker in self.workers.values():
                self.check_idle_saturated(worker)
        super().stimulus_queue_slots_maybe_opened(stimulus_id=stimulus_id)

    async def scatter(
        self,
        data: dict[object, object],
        workers: Iterable[object] | None,
        client: str,
        broadcast: bool = False,
        timeout: float = 2,
    ) -> list[Any]:
        """Sends data to workers, and keeps it as a task that returns it. Dask would otherwise cancel all that depends
        on it when its worker is lost, and joblib scatters each large argument."""
        wait_s = max(timeout, _SCATTER_WAIT_S)
        for attempts_left in reversed(range(_SCATTER_ATTEMPTS)):
            try:
                keys = await super().scatter(data, workers, client, broadcast, wait_s)
                break
            except CommClosedError:
                if not attempts_left:
                    raise
        for key in keys:
            if (task := self.tasks.get(key)) is not None and task.run_spec is None:
                task.run_spec, task.priority = _returning(key, data[key]), (0, 0, 0)
                # Dask ends a worker that reports the time of a task without a span.
                self.extensions["spans"].observe_tasks([task], code=(), span_metadata={})
        return keys

    async def retire_down_to(self, count: int) -> None:
        """Ends idle workers. One stays while there are results, where Dask would warn at each attempt to end it."""
        has_results = any(worker.has_what for worker in self.workers.values())
        await self.retire_workers(target=max(count, int(has_results)), close_workers=True)

    async def add_worker(self, comm: Any, *, versions: dict[str, Any], **others: Any) -> None:
        """Spares clients a warning about packages that their project does not use, and about Python's patch level."""
        own = get_versions()["packages"]
        differing = {name: version for name, version in versions["packages"].items() if version and name != "python"}
        await super().add_worker(comm, versions=versions | {"packages": own | differing}, **others)


def _returning(key: object, value: object) -> DataNode | Task:
    """Returns a task whose result is the value. It uses nothing of this module, which workers lack."""
    if not isinstance(value, Serialized):
        return DataNode(key, value)
    return Task(key, merge_and_deserialize, value.header, [bytearray(frame) for frame in value.frames])
