"""Supervises one container attempt: `python -I -S shim.py FOLDER ATTEMPT LOCK_FD`.

The shim outlives the agent. It starts the program (`launch.py`) and records its start and its exit status. Then it
kills any remaining processes, so none outlives the container. It imports only the standard library's built-in modules,
because every container pays for its memory.

    FOLDER/lock             locked by the agent before it starts a shim, which inherits the lock; whenever the agent is
                            killed, its successor cannot start the container twice
    FOLDER/<attempt>.spec   input: the launch record (see confine.py)
    standard input          a record with further variables (env), which no file may have
    FOLDER/<attempt>.status written once the program runs: pid, start, shim_pid, shim_start, boot, started_at_ms; under
                            proot, pid is proot's, and guest_pid and guest_start are the program's
    FOLDER/<attempt>.oom    created by the agent when it enforces the memory limit itself, without a cgroup
    FOLDER/<attempt>.exit   written at exit: exit_code, oom, finished_at_ms

The initial process prints `ok` or the error from launch.py, then exits. The process that remains is a child of init (or
of the nearest subreaper).
"""

import _signal  # the enum-free core of `signal`
import _thread
import os
import sys
import time

sys.path.append(os.path.dirname(os.path.abspath(__file__)))  # appended, so the standard library takes precedence

from records import Record, boot_id, decode, launch_failure, one, read, reserve, start_time, stat_fields, write

_CLEANUP_S = 10.0
_SHUTDOWN_GRACE_S = 90.0  # the time that a program may take to exit in a system shutdown


def _now_ms() -> int:
    return time.time_ns() // 1_000_000


def _oom_kills(record: Record) -> int:
    """Returns the kernel's count of killed processes, from cgroup v1 `memory.oom_control` or v2 `memory.events`."""
    total = 0
    for path in record.get("oom_file", []):
        with open(path) as file:
            total += sum(int(line.split()[1]) for line in file if line.startswith("oom_kill "))
    return total


def _start(record: Record, output: int, error_write: int) -> int:
    """Forks the confined program, serves as its broker if it needs one, and returns its pid."""
    ours = theirs = None
    if "broker_filter" in record:
        import _socket

        ours, theirs = _socket.socketpair()
    shim, pid = os.getpid(), os.fork()
    if pid == 0:
        import launch  # imported late, so that the shim stays small

        os.setsid()
        for target in (1, 2):
            os.dup2(output, target)
        launch.run(record, parent=shim, error_fd=error_write, channel=theirs)
        os._exit(127)
    if ours is not None and theirs is not None:
        import broker

        theirs.close()
        broker.serve(record, ours)
    return pid


def _copy(pipe: int, log: int, copying: _thread.LockType) -> None:
    """Copies the output pipe to the log, then releases `copying`. The program writes to a pipe because one that opens
    /dev/stdout again may not open the log, and would truncate it."""
    while data := os.read(pipe, 65_536):
        try:
            while data:
                data = data[os.write(log, data) :]
        except OSError:  # the disk is full; the program must not block
            continue
    copying.release()


def _children() -> list[int]:
    """Returns this process's children. As a subreaper, it also inherits the children of dead descendants."""
    me = os.getpid()
    try:
        with open(f"/proc/{me}/task/{me}/children") as file:
            return [int(pid) for pid in file.read().split()]
    except FileNotFoundError:  # a kernel without CONFIG_PROC_CHILDREN
        return [int(name) for name in os.listdir("/proc") if name.isdigit() and stat_fields(name)[1:2] == [b"%d" % me]]


def _cgroup_members(record: Record) -> list[int]:
    """Returns the sorted pids in all of the record's cgroups, and skips those that cannot be read."""
    found: set[int] = set()
    for path in record.get("cgroup", []):
        try:
            with open(path + "/cgroup.procs") as file:
                found.update(int(pid) for pid in file.read().split())
        except OSError:
            continue
    return sorted(found)


def _kill_the_rest(record: Record) -> None:
    """Kills and reaps all remaining children and cgroup members, until none is left or time is up."""
    deadline = time.monotonic() + _CLEANUP_S
    while time.monotonic() < deadline:
        members = _cgroup_members(record)
        for pid in (*_children(), *members):
            try:
                os.kill(pid, 9)
            except ProcessLookupError, PermissionError:
                continue
        try:
            while os.waitpid(-1, os.WNOHANG)[0]:
                pass
        except ChildProcessError:
            if not members:
                return
        time.sleep(0.002)


def _detach() -> int:
    """Forks. The child gets the write end of a pipe for its result; the parent relays the result and exits."""
    read_end, write_end = os.pipe()
    if os.fork():
        os.close(write_end)
        with open(read_end, "rb") as pipe:
            os.write(1, pipe.read())
        os._exit(0)
    os.close(read_end)
    os.setsid()
    os.chdir("/")
    null = os.open("/dev/null", os.O_RDWR)
    for target in (0, 1, 2):
        os.dup2(null, target)
    os.close(null)
    return write_end


def _refuse(answer: int, why: bytes, reserved: list[str]) -> None:
    """Deletes the reserved files, and writes the failure to the `answer` pipe."""
    for path in reserved:
        os.unlink(path)
    os.write(answer, why)


def _become_subreaper() -> None:
    import ctypes

    ctypes.CDLL(None).prctl(36, ctypes.c_ulong(1), ctypes.c_ulong(0), ctypes.c_ulong(0), ctypes.c_ulong(0))


def main() -> None:
    """Detaches, runs the attempt's program with its output in the log, and writes its status and exit."""
    folder, attempt, lock = sys.argv[1:4]
    os.set_inheritable(int(lock), False)
    base = f"{folder}/{attempt}"
    unstored = decode(sys.stdin.buffer.read())
    answer = _detach()
    for number_ in (_signal.SIGINT, _signal.SIGHUP):
        _signal.signal(number_, _signal.SIG_IGN)  # stopping the agent's service must not stop its containers
    sigterm_at_s = [-_SHUTDOWN_GRACE_S]

    def note(*_: object) -> None:
        """Records the time of a SIGTERM."""
        sigterm_at_s[0] = time.monotonic()

    _signal.signal(_signal.SIGTERM, note)
    record = read(base + ".spec")
    if record is None or unstored is None:
        os.write(answer, b"setup 2 no record")
        return
    record["env"] = [*unstored.get("env", []), *record.get("env", [])]
    for path in record.get("shim_cgroup", []):
        with open(path + "/cgroup.procs", "w") as file:
            file.write("0")
    reserved = []
    try:
        for kind in (".status", ".exit"):
            reserved.append(reserve(base + kind))
        log = os.open(one(record, "log"), os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_NOFOLLOW, 0o600)
    except OSError as error:
        _refuse(answer, f"setup {error.errno} {error.strerror}: {error.filename}".encode(), reserved)
        return
    _become_subreaper()
    oom_before = _oom_kills(record)
    error_read, error_write = os.pipe()
    output_read, output_write = os.pipe()
    if "uid" in record:
        os.fchown(output_write, int(one(record, "uid")), -1)
    pid = _start(record, output_write, error_write)
    started_at_ms = _now_ms()
    os.close(error_write)
    os.close(output_write)
    copying = _thread.allocate_lock()
    copying.acquire()
    _thread.start_new_thread(_copy, (output_read, log, copying))
    report = os.read(error_read, 65_536)
    os.close(error_read)
    if failure := launch_failure(record, report):
        os.waitpid(pid, 0)
        _kill_the_rest(record)
        copying.acquire(timeout=_CLEANUP_S)
        _refuse(answer, failure, reserved)
        return
    me = os.getpid()
    status = {"pid": pid, "start": start_time(pid), "shim_pid": me, "shim_start": start_time(me), "boot": boot_id()}
    if report:
        guest = int(report.split()[1])
        status |= {"guest_pid": guest, "guest_start": start_time(guest)}
    write(base + ".status", {**status, "started_at_ms": started_at_ms})
    os.write(answer, b"ok")
    os.close(answer)
    while True:
        ended, wait_status = os.wait()
        if ended == pid:
            break
    finished_at_ms = _now_ms()
    code = os.waitstatus_to_exitcode(wait_status)
    oom = _oom_kills(record) > oom_before or os.path.exists(base + ".oom")
    _kill_the_rest(record)
    copying.acquire(timeout=_CLEANUP_S)
    exit_code = 128 - code if code < 0 else code
    if exit_code == 0 and time.monotonic() - sigterm_at_s[0] < _SHUTDOWN_GRACE_S:
        # The agent signals only the program. If the shim also gets SIGTERM, the system is shutting down and the work
        # did not complete.
        exit_code = 128 + _signal.SIGTERM
    write(base + ".exit", {"exit_code": exit_code, "oom": int(oom), "finished_at_ms": finished_at_ms})


if __name__ == "__main__":
    main()
