"""Runs one Dask worker as a cluster's item, which ends with its link to the caller.

Its arguments are the cluster's name, its memory limit in bytes or 0, and the port on which it waits for the caller.
"""

from __future__ import annotations

import asyncio
import errno
import faulthandler
import io
import logging
import os
import socket
import sys
import tempfile
import threading
import warnings
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final, NoReturn

import cloudless.dask
from cloudless.dask.links import Channel, Link

if TYPE_CHECKING:
    from distributed.security import Security

CERTIFICATE: Final = "CLOUDLESS_DASK_CERTIFICATE"
KEY: Final = "CLOUDLESS_DASK_KEY"
DIRECTORY: Final = "CLOUDLESS_DASK_DIRECTORY"  # the caller's, in hex; only a mounted view has that path
PORT_IN_USE: Final = 75  # an exit status
CALLER_WAIT_S: Final = 30.0
SILENCE_S_MAX: Final = 300.0  # the scheduler answers each heartbeat, so this means that the caller's machine is gone
_GATHER_S: Final = 0.1
_PROMPT_S: Final = 0.002  # Dask's own interval
_READY_MIN: Final = 4
_FATAL: Final = threading.Event()
_BEFORE_EXIT: Final[list[Callable[[], None]]] = []


def name_of(port: int) -> str:
    """Returns the name of a worker. No two of a cluster have the same port."""
    return f"worker-{port}"


class _Failure(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        """Records that Dask has logged a critical error, so that the worker exits with a failure."""
        _FATAL.set()


class _Output(io.TextIOWrapper):
    """Sends the lines of tasks to the clients, which print them, as a local pool's processes would."""

    def __init__(self, worker: Any, descriptor: int) -> None:
        super().__init__(open(descriptor, "wb", closefd=False), encoding="utf-8")  # noqa: SIM115
        self._worker, self._descriptor, self._rest = worker, descriptor, ""

    def write(self, text: str) -> int:
        """Sends complete lines to the caller as a `print` event, and discards the main thread's output."""
        # A task's own client prints what others have sent, in this thread. To send that again would never end.
        if threading.current_thread() is threading.main_thread():
            return len(text)
        lines, newline, self._rest = (self._rest + text).rpartition("\n")
        if newline:
            self._worker.log_event("print", {"args": (lines,), "file": self._descriptor, "flush": True})
        return len(text)


class _Routes:
    """Reaches the workers of this node directly, and all else through the caller. The first link is the caller's."""

    def __init__(self, name: str, listener: socket.socket, security: Security) -> None:
        from cloudless.dask import comms

        self._host, port = listener.getsockname()
        self._node, self._security = os.environ["CLOUDLESS_NODE"], security
        self.own = f"{self._node}:{port}"
        self.backend = comms.Backend(name, own=self.own, open_channel=self._open_channel)
        self.caller: asyncio.Future[Link] = asyncio.get_running_loop().create_future()
        self._neighbours: dict[str, Link] = {}

    def _link(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, *, is_dialer: bool) -> Link:
        """Returns a link over the streams, which passes the channels that the peer opens to the backend."""
        return Link(
            reader, writer, is_dialer=is_dialer, on_open=lambda channel, _: self.backend.accept(channel, "peer:0")
        )

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serves an incoming link. The first is the caller's, and the process exits when that one ends."""
        link = self._link(reader, writer, is_dialer=False)
        if self.caller.done():
            await link.run()
            return
        self.caller.set_result(link)
        await link.run(silence_s_max=SILENCE_S_MAX)
        _exit()

    async def _open_channel(self, address: str) -> Channel:
        """Opens a channel to a worker: directly if it is on this node, and otherwise through the caller."""
        node, port = self.backend.get_address_host_port(address)
        if node != self._node or not port:
            return self.caller.result().open(address)
        if (link := self._neighbours.get(address)) is None:
            context = self._security.get_connection_args("worker")["ssl_context"]
            link = self._link(*await asyncio.open_connection(self._host, port, ssl=context), is_dialer=True)
            self._neighbours[address] = link
            self.backend.spawn(self._keep(address, link))
        return link.open(address)

    async def _keep(self, address: str, link: Link) -> None:
        """Runs a link to a worker of the same node, and forgets it when it ends."""
        await link.run()
        self._neighbours.pop(address, None)


async def _work(name: str, listener: socket.socket, memory_bytes: int) -> None:
    """Waits for the caller's link, and then runs the Dask worker until it finishes."""
    import distributed

    from cloudless.dask import caches, comms
    from cloudless.dask.worker_files import FileWorker

    class Worker(FileWorker):
        def start_http_server(self, *_: Any, **__: Any) -> None:
            """Opens no port for metrics, which would have no authentication."""

        def batched_send(self, msg: dict[str, Any]) -> None:
            """Reports several tasks in one message while enough others wait."""
            self.batched_stream.interval = _GATHER_S if len(self.state.ready) >= _READY_MIN else _PROMPT_S
            super().batched_send(msg)

    # Neither tasks nor the programs that they start need to see these.
    certificate, key = os.environ.pop(CERTIFICATE), os.environ.pop(KEY)
    security = distributed.Security(
        require_encryption=True, tls_ca_file=certificate, tls_worker_cert=certificate, tls_worker_key=key
    )
    routes = _Routes(name, listener, security)
    context = security.get_listen_args("worker")["ssl_context"]
    await asyncio.start_server(routes.serve, sock=listener, ssl=context)
    if not (await asyncio.wait([routes.caller], timeout=CALLER_WAIT_S))[0]:
        return
    caches.register()
    logging.getLogger("distributed.protocol.core").addHandler(_Failure(logging.CRITICAL))
    # A task's own client would report each package of the caller that the project does not use.
    warnings.simplefilter("ignore", distributed.versions.VersionMismatchWarning)
    worker = Worker(
        f"{name}://{comms.SCHEDULER}",
        host=f"{name}://{routes.own}",
        name=name_of(listener.getsockname()[1]),
        nthreads=1,
        memory_limit=memory_bytes or "auto",
        security=security,
        local_directory=tempfile.gettempdir(),
        root=os.getcwd(),
        has_stand_ins=os.fsencode(os.getcwd()).hex() != os.environ.pop(DIRECTORY),
    )
    _BEFORE_EXIT.append(worker.remove_shared_files)
    await worker
    sys.stdout, sys.stderr = _Output(worker, 1), _Output(worker, 2)
    await worker.finished()


def _no_cluster(*_: Any, **__: Any) -> NoReturn:
    """Raises RuntimeError, because a task must not start a cluster."""
    raise RuntimeError("a task cannot start a cluster; create it in a function that only the caller runs")


def _exit() -> NoReturn:
    """Exits at once, without waiting for a running task. The status is 1 if Dask has logged an error of its own, such
    as a task that cannot be unpickled, so that the caller shows it."""
    for step in _BEFORE_EXIT:
        step()
    os._exit(int(_FATAL.is_set()))


def main() -> None:
    """Listens on the port in argv and runs the worker, then exits; a busy port exits PORT_IN_USE."""
    name, memory_bytes, port = sys.argv[1:]
    faulthandler.enable()  # the caller shows the last lines of a worker that has crashed
    try:  # before the slow imports, so that the caller can connect meanwhile
        listener = socket.create_server((os.environ.get("CLOUDLESS_ADDRESS", ""), int(port)))
    except OSError as error:
        if error.errno != errno.EADDRINUSE:
            raise
        sys.exit(PORT_IN_USE)
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    # A module of the project may import this name beside the functions that it defines.
    vars(cloudless.dask)["Cluster"] = _no_cluster
    asyncio.new_event_loop().run_until_complete(_work(name, listener, int(memory_bytes)))
    _exit()


if __name__ == "__main__":
    main()
