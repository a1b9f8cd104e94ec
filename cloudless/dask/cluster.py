"""Defines the cluster manager. The scheduler runs in the caller's process, so no node's loss can take it away."""

from __future__ import annotations

import asyncio
import atexit
import concurrent.futures
import contextlib
import logging
import os
import secrets
import threading
from collections.abc import Collection, Coroutine, Generator, Sequence
from typing import Any, Final, Self, TypeVar

import dask.config
import distributed
from distributed.core import Status, rpc
from distributed.deploy.cluster import Cluster as DaskCluster
from distributed.utils import NoOpAwaitable, silence_logging_cmgr

from cloudless.api.v1 import control_pb2
from cloudless.batch.core.batch_names import DASK_PREFIX
from cloudless.batch.files.contents import Catalogue
from cloudless.batch.files.view import Visibility
from cloudless.batch.model import MapOptions
from cloudless.batch.remote import Remote
from cloudless.batch.transfer.supply import Supply
from cloudless.client import Client
from cloudless.dask import caches, cleanup, comms, deployment, project, requirements
from cloudless.dask.caller_files import CallerFiles
from cloudless.dask.hub import Hub
from cloudless.dask.pool import Pool
from cloudless.dask.scheduler import Scheduler
from cloudless.errors import CloudlessError, InvalidArgument, Unavailable

T = TypeVar("T")

log = logging.getLogger("cloudless.dask")

# Dask fails a task that was on this many lost workers. Its default is 3, but here most of them are closed lids.
_LOST_WORKERS_MAX: Final = 10
_DELETION_S: Final = 10.0  # then the guard takes over
_OPTIONS: Final = frozenset(
    {"node_selector", "include", "exclude", "requirements", "programs", "env", "secrets", "allow_unsandboxed"}
    | {"cpu_millis", "memory_bytes", "jobs", "gpus", "shm_size_bytes", "scratch_bytes", "direct"}
)


class Cluster(DaskCluster):
    """Runs a Dask cluster on the nodes of a fabric. It is ready once its first workers are, and ends with this process.

    Results are unpickled here, so each node with a worker can run code in this process. Only the user's own
    machines therefore run workers, unless `lent_nodes` is set or `node_selector` has a `restricted/` label.

    `n_workers` limits the workers, as `scale` does; by default each core that a node lends has one. `packages` has
    further requirements. `fabric` supplies the coordinators, credential and namespace, which are by default those of
    `cloudlessctl`. The dashboard listens on 127.0.0.1, at `dashboard_port` if that is free; None turns it off.
    `options` are the fields of `MapOptions` for nodes, resources, files and programs, where an item is a worker.

    Raises InvalidArgument, and FailedPrecondition (NoNodes, BuildFailed, WorkerCannotStart, BatchCannotStart).
    """

    def __init__(
        self,
        n_workers: int | None = None,
        *,
        packages: Sequence[str] = (),
        lent_nodes: bool = False,
        fabric: Client | None = None,
        dashboard_port: int | None = 8787,
        asynchronous: bool = False,
        **options: Any,
    ) -> None:
        """Checks the options, sets up the pool, and starts the cluster unless it is in a running loop."""
        if unknown := sorted(options.keys() - _OPTIONS):
            known = sorted({*_OPTIONS, "n_workers", "packages", "lent_nodes"})
            raise TypeError(f"Cluster has no option {unknown[0]!r}; it has {', '.join(known)}")
        if any(
            isinstance(value, str)
            for value in (packages, *map(options.get, ("include", "exclude", "programs", "secrets")))
        ):
            raise InvalidArgument("packages, programs, secrets, include and exclude are lists")
        limit, self._dashboard_port = _checked_worker_count(n_workers), dashboard_port
        self._options = deployment.with_trusted_nodes(MapOptions(**options), lent_nodes=lent_nodes)
        self._project = project.of_caller(is_visible := Visibility(self._options.exclude))
        self._files = CallerFiles(
            os.getcwd(),
            is_visible=is_visible,
            modules=project.own_modules,
            shares_data=deployment.is_own_only(self._options),
            note=self._note,
        )
        self._requirements = requirements.requirements_of(self._project, self._options, packages)
        given = fabric or Client.from_context()
        self._fabric = Client(given._context, namespace=given.namespace)  # its own, because closing it ends all calls
        self.security = distributed.Security.temporary()
        super().__init__(asynchronous=asynchronous, quiet=True, name=DASK_PREFIX + secrets.token_hex(5))
        self._remote = Remote(self._fabric._transport.send, self._fabric.namespace, self.name)
        self._supply = Supply(self._remote, Catalogue(), on_demand=True, listens=self._options.direct)
        self._pool = Pool(
            self._remote,
            self._supply,
            self._files,
            connect=lambda address, start: self._on_loop(self._connect(address, start)),
            retire=lambda left: self._on_loop(self.scheduler.retire_down_to(left)),
            note=self._note,
        )
        self._pool.limit = limit
        self._stop, self._stack = threading.Event(), contextlib.AsyncExitStack()
        self._ready: concurrent.futures.Future[None] = concurrent.futures.Future()
        self._ready.set_running_or_notify_cancel()
        self._listening = asyncio.Event()
        if not self.called_from_running_loop:
            self._loop_runner.start()
            atexit.register(self.close)
            try:
                self.sync(self._start)
            except BaseException:
                self.close()
                raise

    def __await__(self) -> Generator[Any, None, Self]:
        async def started() -> Self:
            """Starts the cluster unless it has been started, closes it on failure, and returns it."""
            if self.status == Status.created:
                try:
                    await self._start()
                except BaseException:
                    await self._close()
                    raise
            return self

        return started().__await__()

    async def _start(self) -> None:
        """Starts the local scheduler, the hub and the pool's thread, and waits until the pool is ready."""
        self.status, stack = Status.starting, self._stack
        self._event_loop = asyncio.get_running_loop()
        stack.enter_context(silence_logging_cmgr(logging.WARNING))
        caches.register()
        guard = cleanup.Guard(self._fabric._context, self._fabric.namespace, self.name)
        stack.callback(self._delete, guard)
        (keeper := threading.Thread(target=self._keep_workers, name=self.name, daemon=True)).start()
        stack.push_async_callback(self._await_last_files, keeper)
        self._hub = Hub(self.name, self._fabric._transport, self.security.get_connection_args("client")["ssl_context"])
        stack.callback(self._hub.close)
        self.scheduler = Scheduler(
            host="127.0.0.1",
            port=0,
            security=self.security,
            files=self._files,
            dashboard=self._dashboard_port is not None,
            dashboard_address=f"127.0.0.1:{self._dashboard_port or 0}",
            allowed_failures=max(_LOST_WORKERS_MAX, dask.config.get("distributed.scheduler.allowed-failures")),
        )
        stack.push_async_callback(self.scheduler.close)
        await self.scheduler
        overrides = {"pickle-protocol": 4, "compression": None}  # as for the scheduler's own listener
        await self.scheduler.listen(
            f"{self.name}://{comms.SCHEDULER}", allow_offload=False, handshake_overrides=overrides
        )
        self.scheduler_comm = rpc(self.scheduler.address, connection_args=self.security.get_connection_args("client"))
        await super()._start()
        self._listening.set()
        await asyncio.wrap_future(self._ready)
        requirements.drop_foreign_warning_filters(self._requirements)

    def _keep_workers(self) -> None:
        """Defines the cluster in the fabric and runs the pool, in its own thread. Closes the cluster on failure."""
        send, namespace = self._fabric._transport.send, self._fabric.namespace
        try:
            has_own = deployment.has_own_nodes(self._remote, self._options)
            wanted = requirements.with_python(self._requirements, deployment.platforms_of(self._fabric, self._options))
            cleanup.delete_abandoned(send, namespace)
            keys = {"certificate": self.security.tls_worker_cert, "key": self.security.tls_worker_key}
            deployment.define(
                self._remote,
                self._supply,
                self._project,
                wanted,
                self._options,
                **keys,
                has_own=has_own,
                note=self._note,
            )
            self._files.sent = self._supply.answers.project.sent
            self._pool.run(self._stop, self._ready)
            self._pool.finish()
        except Exception as error:
            if not self._ready.done():
                self._ready.set_exception(error)
            elif not self._stop.is_set():  # clients must not wait for workers that will never come
                log.error("cluster %s ends: %s", self.name, error, exc_info=not isinstance(error, CloudlessError))
                self._on_loop(self._close())

    async def _await_last_files(self, keeper: threading.Thread) -> None:
        """Waits while the pool's thread takes the workers' last files. An exiting process can start no thread."""
        while self._files.workers and keeper.is_alive():  # noqa: ASYNC110
            await asyncio.sleep(0.02)
        for name in list(self._files.workers):
            self._files.forget(name)

    def _update_worker_status(self, op: str, msg: object) -> None:
        """Applies a worker update from the scheduler, records which workers have arrived, and wakes the pool."""
        super()._update_worker_status(op, msg)
        self._pool.arrived |= self.observed & self._pool.names()
        self._pool.wake()

    def _on_loop(self, work: Coroutine[object, object, T]) -> concurrent.futures.Future[T]:
        return asyncio.run_coroutine_threadsafe(work, self._event_loop)

    async def _connect(self, address: str, start: control_pb2.PortForwardStart) -> None:
        """Waits until the scheduler listens, and then opens the link to a worker."""
        await self._listening.wait()
        await self._hub.connect(address, start)

    def _note(self, text: str) -> None:
        """Writes a message to the cluster's log and to the logger, as a warning if it is marked so."""
        self._log(text)
        log.log(logging.WARNING if text.startswith(("warning:", "note:")) else logging.INFO, "%s", text)

    def scale(self, n: int | None) -> Any:
        """Limits the workers to `n`, or with None to the cores that nodes lend. A busy worker first ends its tasks."""
        self._pool.limit = _checked_worker_count(n)
        self._pool.wake()
        return NoOpAwaitable() if self.asynchronous else None

    def scale_down(self, workers: Collection[str]) -> None:
        """Ends the workers with these names, for `adapt`."""
        self._pool.dismiss(workers)

    @property
    def workers(self) -> set[str]:
        """Returns the names of the workers that run or are requested."""
        return self._pool.names()

    async def _close(self) -> None:
        """Stops the pool, closes the cluster's clients and releases its resources, unless it is closing."""
        if self.status in (Status.closing, Status.closed):
            return
        self._stop.set()
        self._pool.wake()
        for client in list(distributed.Client._instances):
            if client.cluster is self and client.loop is self.loop:  # or it would try to reconnect
                await client.close()
        await super()._close()
        await self._stack.aclose()

    def _delete(self, guard: cleanup.Guard) -> None:
        """Deletes the cluster from the fabric, or leaves that to the guard. It blocks the event loop, because a process
        that is exiting can start no thread."""
        self._supply.close()
        self._remote.close()
        self._fabric.close()
        with Client(self._fabric._context, timeout_s=_DELETION_S) as client:
            remote = Remote(client._transport.send, self._fabric.namespace, self.name, on_wait=_give_up)
            try:
                cleanup.delete(remote)
            except CloudlessError as error:
                log.warning("cluster %s is not deleted yet, and a background process tries on: %s", self.name, error)
                guard.hand_over()
            else:
                guard.dismiss()

    def close(self, timeout: float | None = None) -> Any:
        """Ends the workers, and deletes the cluster from the fabric."""
        closing = super().close(timeout)
        if not self.asynchronous:
            atexit.unregister(self.close)
            self._loop_runner.stop()
        return closing


def _give_up(cause: str) -> None:
    """Raises Unavailable with the given cause."""
    raise Unavailable(cause)


def _checked_worker_count(count: int | None) -> int | None:
    """Returns the count if it is None or a non-negative integer, and else raises InvalidArgument."""
    if count is not None and (not isinstance(count, int) or count < 0):
        raise InvalidArgument(f"the number of workers must be 0 or more, not {count!r}")
    return count
