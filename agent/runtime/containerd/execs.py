"""Runs an additional process in a container, with the same restrictions, and connects its streams."""

import asyncio
import contextlib
import json
import signal
import uuid
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

from google.protobuf import any_pb2

from cloudless.agent.runtime.containerd import descendants
from cloudless.agent.runtime.containerd.api import tasks_pb2
from cloudless.agent.runtime.containerd.client import TASK_TIMEOUT_S, Client
from cloudless.agent.runtime.containerd.oci import spec
from cloudless.agent.runtime.containerd.pipes import FifoReader, FifoWriter
from cloudless.agent.runtime.containerd.secret_env import Process, keep_in_memory
from cloudless.agent.runtime.containerd.tasks import PROCESS_TYPE, start_failure
from cloudless.agent.runtime.exec_output import ExecOutput
from cloudless.agent.runtime_api import ExecRequest
from cloudless.aio.backoff import Backoff
from cloudless.aio.waiting import outcome
from cloudless.errors import CloudlessError, FailedPrecondition, Internal, NotFound, Unavailable
from cloudless.host.trees import remove_tree

_RECONNECT_S = 0.5
_ABANDON_S = 2.0
_LOST_EXIT_CODE = 255
# runc needs a varying number of threads in the container before the command starts, so near the pids limit it sometimes
# fails. The command has not run then, so a retry is safe. runc's message varies by version and timing, so containerd's
# prefix is matched instead.
_RUNTIME_FAILED = "OCI runtime exec failed"
_STARTS_MAX = 8
# Part of the message, because a probe and a snapshot hook show no remedy.
_LIKELY_CAUSE = "to start a command, the container needs room for 8 more processes under its limit"
_ending: set[asyncio.Future[None]] = set()  # execs to kill as soon as containerd is reachable


class ContainerdExec:
    """Implements ExecSession. Event loop only."""

    _output: ExecOutput  # once it has started

    def __init__(
        self, client: Client, container_id: str, request: ExecRequest, fifos: Path, memory: Path | None
    ) -> None:
        self._client = client
        self._container_id = container_id
        self._id = f"exec-{uuid.uuid4().hex}"
        self._terminal = request.tty
        self._kills_descendants = request.kill_descendants
        self._pid = 0  # the pid on the host; 0: unknown
        self._directory = fifos / self._id
        self._full_spec = memory / self._id if memory is not None else None
        self._stdin: FifoWriter | None = None
        self._outputs: list[tuple[bool, FifoReader]] = []
        self._waiter: asyncio.Task[int] | None = None
        self._closing = False
        self._runtime_failed = False  # the OCI runtime failed before the command began
        self._was_cut_off = False  # the connection to containerd was lost while the process ran

    @classmethod
    async def start(
        cls, client: Client, container_id: str, own: Process, request: ExecRequest, fifos: Path
    ) -> ContainerdExec:
        """Starts a command in the container, retrying if the OCI runtime fails. `own` is the container's main process.
        Raises InvalidArgument if the command cannot be run, FailedPrecondition if the container is not running."""
        process = spec.exec_process(own.spec, command=request.command, env=request.env, terminal=request.tty)
        if request.working_dir:
            process["cwd"] = spec.checked_directory(request.working_dir)
        if request.tty:
            process["consoleSize"] = {"width": request.columns, "height": request.rows}
        for attempt in range(1, _STARTS_MAX + 1):
            session = cls(client, container_id, request, fifos, own.memory)
            try:
                session._open(stdin=request.stdin)
                await session._launch(process, request)
                break
            except BaseException as error:
                await session._abandon()
                if not isinstance(error, FailedPrecondition) or not session._runtime_failed:
                    raise
                if attempt == _STARTS_MAX:
                    what = f"{error.message}; {_LIKELY_CAUSE}"
                    remedy = "if the container is near that limit, raise resources.limits.pids"
                    raise FailedPrecondition(what, reason=error.reason, remedy=remedy) from None
        session._output = ExecOutput({is_stderr: reader.read for is_stderr, reader in session._outputs})
        session._waiter = asyncio.create_task(session._wait_for_exit())
        return session

    def output(self) -> AsyncIterator[tuple[bool, bytes]]:
        return self._output.chunks()

    async def write_stdin(self, data: bytes) -> None:
        """Writes to the process's stdin, and drops the data if there is none or the process closed it."""
        if self._stdin is not None:
            with contextlib.suppress(BrokenPipeError):  # the process closed stdin; its exit code reports any failure
                await self._stdin.write(data)

    async def close_stdin(self) -> None:
        """Finishes writing to stdin, and asks containerd to close it; does nothing without a stdin."""
        if self._stdin is None:
            return
        await self._stdin.finish()
        request = tasks_pb2.CloseIORequest(container_id=self._container_id, exec_id=self._id, stdin=True)
        with contextlib.suppress(NotFound):
            await self._client.call(self._client.tasks.CloseIO, request)

    async def resize(self, *, columns: int, rows: int) -> None:
        """Resizes the terminal, and does nothing if there is none or the process is gone."""
        if not self._terminal:
            return
        request = tasks_pb2.ResizePtyRequest(
            container_id=self._container_id, exec_id=self._id, width=columns, height=rows
        )
        with contextlib.suppress(NotFound):
            await self._client.call(self._client.tasks.ResizePty, request)

    async def signal(self, number: int) -> None:
        """Sends the signal to the exec's own process only, and ignores one that is gone."""
        request = tasks_pb2.KillRequest(container_id=self._container_id, exec_id=self._id, signal=number)
        with contextlib.suppress(NotFound):
            await self._client.call(self._client.tasks.Kill, request)

    async def wait(self) -> int:
        assert self._waiter is not None
        return await outcome(self._waiter)

    async def close(self) -> None:
        """Kills the process if it still runs, waits for it, and closes its streams."""
        self._closing = True
        try:
            if self._waiter is not None and not self._waiter.done():
                await self._kill()
                await outcome(self._waiter)
                if self._was_cut_off:
                    raise Unavailable(
                        "containerd became unavailable while the command ran", reason="RuntimeUnavailable"
                    )
        finally:
            try:
                await self._output.close()
            finally:
                self._close_streams()

    async def _kill(self) -> None:
        """Sends SIGKILL to the exec's process, after killing its descendants if that is enabled."""
        try:
            if self._kills_descendants:
                await self._kill_descendants()
        finally:
            await self.signal(signal.SIGKILL)

    async def _kill_descendants(self) -> None:
        """Kills the processes of the exec's session, unless it is gone or runs in a virtual machine."""
        try:
            leader, first = self._pid or await self._pid_of(self._id), await self._pid_of("")
        except NotFound:
            return
        # A runtime with a virtual machine reports the hypervisor's pid for every process.
        if leader not in (0, first):
            await asyncio.to_thread(descendants.kill_session, leader, container_id=self._container_id, first=first)

    async def _pid_of(self, exec_id: str) -> int:
        """Returns the host pid of an exec, or of the container's first process if the id is empty."""
        request = tasks_pb2.GetRequest(container_id=self._container_id, exec_id=exec_id)
        return int((await self._client.call(self._client.tasks.Get, request)).process.pid)

    def _open(self, *, stdin: bool) -> None:
        """Creates the exec's directory and opens the FIFOs of its streams."""
        self._directory.mkdir(parents=True, mode=0o700)
        self._outputs.append((False, FifoReader(self._directory / "stdout")))
        if not self._terminal:
            self._outputs.append((True, FifoReader(self._directory / "stderr")))
        if stdin:
            self._stdin = FifoWriter(self._directory / "stdin")

    async def _launch(self, process: dict[str, Any], request: ExecRequest) -> None:
        """Creates and starts the exec process in containerd, and sizes its terminal."""
        if self._full_spec is not None:
            keep_in_memory(self._full_spec, process)
            process = {**process, "env": []}
        create = tasks_pb2.ExecProcessRequest(
            container_id=self._container_id,
            exec_id=self._id,
            terminal=self._terminal,
            stdin=str(self._directory / "stdin") if self._stdin is not None else "",
            stdout=str(self._directory / "stdout"),
            stderr="" if self._terminal else str(self._directory / "stderr"),
            spec=any_pb2.Any(type_url=PROCESS_TYPE, value=json.dumps(process).encode()),
        )
        try:
            await self._client.call(self._client.tasks.Exec, create)
            start = tasks_pb2.StartRequest(container_id=self._container_id, exec_id=self._id)
            self._pid = (await self._client.call(self._client.tasks.Start, start, timeout=TASK_TIMEOUT_S)).pid
        except NotFound:
            raise FailedPrecondition("the container is not running", reason="ContainerNotRunning") from None
        except Internal as error:
            if "cannot exec in a stopped" in error.message or "container not running" in error.message:
                raise FailedPrecondition("the container is not running", reason="ContainerNotRunning") from None
            self._runtime_failed = _RUNTIME_FAILED in error.message
            raise start_failure(error.message) from None
        self._forget_full_spec()
        for _, reader in self._outputs:
            reader.release()
        if self._stdin is not None:
            self._stdin.release()
        if self._terminal:
            await self.resize(columns=request.columns, rows=request.rows)

    async def _wait_for_exit(self) -> int:
        """Returns the exit code, even across a restart of containerd. Deletes the process, which also ends its streams
        if a grandchild still holds them."""
        code = _LOST_EXIT_CODE
        while True:
            try:
                request = tasks_pb2.WaitRequest(container_id=self._container_id, exec_id=self._id)
                code = int((await self._client.call(self._client.tasks.Wait, request, timeout=None)).exit_status)
                break
            except NotFound:  # the task is gone, so the process is too
                break
            except Unavailable:
                self._was_cut_off = True
                await asyncio.sleep(_RECONNECT_S)
                if self._closing:  # `close` could not reach containerd to kill the process
                    with contextlib.suppress(CloudlessError):
                        await self._kill()
        if self._stdin is not None:
            self._stdin.stop_waiting()
        self._output.read_the_rest()  # soon after the deletion, the shim discards what is still in its pipes
        with contextlib.suppress(CloudlessError):
            await self._delete()
        return code

    async def _delete(self) -> None:
        request = tasks_pb2.DeleteProcessRequest(container_id=self._container_id, exec_id=self._id)
        await self._client.call(self._client.tasks.DeleteProcess, request)

    async def _abandon(self) -> None:
        """Cleans up after a failed or cancelled start, which may have taken effect anyway. The streams stay open during
        the cleanup, because a shim without a peer on them blocks and answers no other call."""
        try:
            async with asyncio.timeout(_ABANDON_S):
                await self._end()
        except TimeoutError, Unavailable:
            _ending.add(task := asyncio.ensure_future(self._end_later()))
            task.add_done_callback(_ending.discard)
        except BaseException:
            self._close_streams()
            raise
        else:
            self._close_streams()

    async def _end_later(self) -> None:
        """Kills the process once containerd responds again. Gives up when the runtime is closed."""
        try:
            while not self._client.is_closed:
                await asyncio.sleep(_RECONNECT_S)
                with contextlib.suppress(Unavailable):
                    await self._end()
                    return
        finally:
            self._close_streams()

    async def _end(self) -> None:
        """Kills and deletes the process. Returns once it has exited, or if it never started. Raises Unavailable."""
        backoff = Backoff(first_s=0.01, max_s=5.0)
        while True:
            try:
                await self._delete()
                return
            except NotFound:
                return
            except Unavailable:
                raise
            except CloudlessError:  # the process is still running
                with contextlib.suppress(CloudlessError):
                    await self._kill()
            await asyncio.sleep(backoff.fail())

    def _forget_full_spec(self) -> None:
        """Deletes the file that holds the full process spec, if there is one."""
        if self._full_spec is not None:
            self._full_spec.unlink(missing_ok=True)

    def _close_streams(self) -> None:
        """Closes the exec's FIFOs, and removes their directory and the stored spec."""
        self._forget_full_spec()
        for _, reader in self._outputs:
            reader.close()
        if self._stdin is not None:
            self._stdin.close()
        try:
            self._directory.rmdir()  # each stream has removed its file
        except OSError:  # a partly created stream left its file
            remove_tree(self._directory, ignore_errors=True)
