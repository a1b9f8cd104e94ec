"""Runs a task in a child process, so that something is left to call its callbacks if it is killed."""

from __future__ import annotations

import atexit
import contextlib
import mmap
import os
import signal
import sys
import threading
import traceback
from collections.abc import Callable
from pathlib import Path
from types import FrameType
from typing import NamedTuple

LOADING, EXECUTING, CALLING_BACK, DONE = range(4)
STOPPED = 128 + signal.SIGTERM  # an exit status
_OOM_COUNTS = ("/sys/fs/cgroup/memory.events", "/sys/fs/cgroup/memory/memory.oom_control")
_MORE_MEMORY = 'give it more with executor_config={"cloudless": {"resources": {"requests": {"memory": "4Gi"}}}}'
_EXIT_S = 30.0  # for the exit handlers of a task that has its result
_FORWARDED = (signal.SIGTERM, signal.SIGINT)
_stopped = threading.Event()


class Death(NamedTuple):
    """Describes why the task's process died. `stage` is how far it had come."""

    code: str
    message: str
    stage: int


def guarded(work: Callable[[Callable[[int], None]], int], *, timeout_s: float = 0) -> int | Death:
    """Runs `work` in a child process, and returns its exit status or how it died. `work` reports its stages, and
    returns the exit status. A task that is told to stop has not died."""
    stage, kills = mmap.mmap(-1, 1), _oom_kills()
    sys.stdout.flush()
    signal.pthread_sigmask(signal.SIG_BLOCK, _FORWARDED)
    if not (child := os.fork()):
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, _FORWARDED)
        _run(work, stage)
    received: set[int] = set()

    def on_signal(number: int, _: object) -> None:
        """Records a signal and forwards it to the child, turning an alarm into SIGKILL."""
        received.add(number)
        with contextlib.suppress(ProcessLookupError):
            os.kill(child, signal.SIGKILL if number == signal.SIGALRM else number)

    handlers = {number: signal.signal(number, on_signal) for number in (*_FORWARDED, signal.SIGALRM)}
    signal.pthread_sigmask(signal.SIG_UNBLOCK, _FORWARDED)
    signal.setitimer(signal.ITIMER_REAL, timeout_s)
    while (ended := os.wait())[0] != child:  # as process 1, it also gets orphans
        pass
    signal.setitimer(signal.ITIMER_REAL, 0)
    with contextlib.suppress(ChildProcessError):
        while signal.SIGTERM in received:  # a command may still clean up, and the container ends with this process
            os.wait()
    for number, handler in handlers.items():
        signal.signal(number, handler)
    status = os.waitstatus_to_exitcode(ended[1])
    if stage[0] == DONE or not received.isdisjoint(_FORWARDED):
        return status if status >= 0 else 128 - status
    if received:
        return Death(
            "Timeout", f"the task ignored its execution_timeout, and was killed after {timeout_s:g} s", stage[0]
        )
    return Death(*_cause(status, was_short=_oom_kills() > kills), stage[0])


def interrupt_on_stop(error: BaseException) -> None:
    """Makes SIGTERM raise the error in this process, after its present handler. Airflow's handler only calls `on_kill`,
    so a cancelled Python task would go on, and commit its work."""
    before, own = signal.getsignal(signal.SIGTERM), os.getpid()

    def interrupt(number: int, frame: FrameType | None) -> None:
        """Marks the task as stopped, calls the previous handler and raises the error; a fork just exits."""
        if os.getpid() != own:  # a worker that the task has forked
            os._exit(STOPPED)
        _stopped.set()
        try:
            if callable(before):
                before(number, frame)
        finally:
            raise error

    signal.signal(signal.SIGTERM, interrupt)


def exit_if_stopped() -> None:
    """Ends an interrupted task without a result or callbacks, because it may run again on another node."""
    if _stopped.is_set():
        sys.exit(STOPPED)


def _run(work: Callable[[Callable[[int], None]], int], stage: mmap.mmap) -> None:
    """Runs `work` and the exit handlers in the child, and exits. As under Airflow, the interpreter is not finalized,
    which would also take long."""
    status, own = 1, os.getpid()

    def leave(*_: object) -> None:
        """Flushes the output, marks the task as done, and exits the process at once."""
        with contextlib.suppress(OSError, ValueError, RuntimeError):
            sys.stdout.flush()
            sys.stderr.flush()
        if os.getpid() == own:
            stage[0] = DONE
        os._exit(status)

    try:
        status = work(lambda reached: stage.__setitem__(0, reached))
        signal.signal(signal.SIGALRM, leave)
        signal.setitimer(signal.ITIMER_REAL, _EXIT_S)
        # These stop the pools of worker processes, for which an exit handler of multiprocessing would wait.
        for stop in reversed(threading._threading_atexits):  # type: ignore[attr-defined]
            stop()
        atexit._run_exitfuncs()
    except BaseException:
        if _stopped.is_set():
            status = STOPPED
        else:
            traceback.print_exc()
    finally:
        leave()


def _cause(status: int, *, was_short: bool) -> tuple[str, str]:
    """Returns the error code and message for a child's exit status. `was_short`: an OOM kill has occurred."""
    if status >= 0:
        return "TaskExited", f"the task's process exited with status {status} before the task had ended"
    if was_short and status == -signal.SIGKILL:
        return "OOMKilled", f"the task was killed because it ran out of memory; {_MORE_MEMORY}"
    hint = f"; if it ran out of memory, {_MORE_MEMORY}" if status == -signal.SIGKILL else ""
    return "TaskKilled", f"the task was killed by signal {-status} ({signal.strsignal(-status)}){hint}"


def _oom_kills() -> int:
    """Returns the `oom_kill` count of the first readable counter file, or 0 without one."""
    for path in _OOM_COUNTS:
        with contextlib.suppress(OSError, ValueError):
            words = Path(path).read_text().split()
            return int(words[words.index("oom_kill") + 1])
    return 0
