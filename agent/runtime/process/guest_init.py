"""Runs as the first process under proot: `guest_init.py RECORD_FD ERROR_FD`. It starts the image's program, and ends
with it.

proot waits for all of its processes, exits with the status of whichever exits last, and takes no note of one that a
signal kills. So this process kills the others when the program ends, and exits last, with the program's status. It
runs on the agent's interpreter, which `proot.launcher` binds into the guest, and imports only built-in modules.
"""

import _signal
import os
import time

from program import Refused, enter_working_dir, execute
from records import Record, decode


def _start(record: Record, error_fd: int) -> int:
    """Starts the program, reports the result on `error_fd`, and returns its pid; 0 if it could not be executed."""
    failed, failing = os.pipe()
    child = os.fork()
    if child == 0:
        try:
            for number in (_signal.SIGPIPE, _signal.SIGXFSZ, _signal.SIGINT):  # the interpreter has changed these
                _signal.signal(number, _signal.SIG_DFL)
            _signal.pthread_sigmask(_signal.SIG_SETMASK, ())
            enter_working_dir(record)
            execute(record)
        except Refused as refused:
            os.write(failing, refused.report)
        finally:
            os._exit(127)
    os.close(failing)
    failure = os.read(failed, 4096)
    os.write(error_fd, failure or b"ok %d" % child)
    os.close(error_fd)
    return 0 if failure else child


def _others() -> list[int]:
    """Returns the pids of the other processes that proot traces."""
    traced, found = b"\nTracerPid:\t%d\n" % os.getppid(), []
    for name in os.listdir("/proc"):
        if name.isdigit() and int(name) != os.getpid() and _reachable(int(name)):
            try:
                with open(f"/proc/{name}/status", "rb") as file:
                    status = file.read()
            except OSError:
                continue
            if traced in status and b"\nState:\tZ" not in status:
                found.append(int(name))
    return found


def _reachable(pid: int) -> bool:
    """Returns whether the process can be signalled. This is far cheaper than opening a file under proot."""
    try:
        os.kill(pid, 0)
    except OSError:
        return False
    return True


def main(record_fd: int, error_fd: int) -> None:
    """Runs the record's program, kills the processes that it leaves, and exits with its status."""
    _signal.pthread_sigmask(_signal.SIG_BLOCK, _signal.valid_signals())  # those for the group are the program's
    os.set_inheritable(error_fd, False)
    with open(record_fd, "rb") as file:
        record = decode(file.read())
    assert record is not None
    child = _start(record, error_fd)
    code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) if child else 127
    while others := _others():
        for pid in others:
            try:
                os.kill(pid, _signal.SIGKILL)
            except ProcessLookupError:
                continue
        time.sleep(0.01)
    os._exit(128 - code if code < 0 else code)


if __name__ == "__main__":
    import sys

    main(int(sys.argv[1]), int(sys.argv[2]))
