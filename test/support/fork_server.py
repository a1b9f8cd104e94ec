"""Starts Cloudless programs by forking a process that has already imported them.

Imports take 1 to 2 s of CPU for each start, and the tests start the programs thousands of times. A forked program is a
separate process with its own arguments, environment, files, session and network namespace, and it receives signals and
exits as usual. It differs in two ways: /proc shows the server's command line, and all programs of one server share a
hash seed. Tests of installation, upgrades and start-up therefore execute the programs, and so does `make soak`.
"""

from __future__ import annotations

import atexit
import contextlib
import ctypes
import functools
import gc
import importlib
import json
import os
import pkgutil
import select
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final, NoReturn

_PROGRAMS: Final = Path(sys.executable).parent
# By command: the module with `main`, then the modules and packages that it imports on demand.
_MODULES: Final = {
    (str(_PROGRAMS / "cloudless-coordinator"),): (
        "cloudless.coordinator.main",
        "cloudless.testing.preloaded.coordinator",
    ),
    (str(_PROGRAMS / "cloudless-agent"),): ("cloudless.agent.main", "cloudless.testing.preloaded.agent"),
    (sys.executable, "-m", "cloudless.testing.durability.store_writer"): (
        "cloudless.testing.durability.store_writer",
        "cloudless.testing.preloaded.store",
    ),
    (sys.executable, "-m", "cloudless.agent.purge"): ("cloudless.agent.purge",),
    (str(_PROGRAMS / "cloudlessctl"),): ("cloudless.ctl.main", "cloudless.ctl.commands", "cloudless.ctl.resources"),
}
_NETWORK_FLAG: Final = "--net="
_CLONE_NEWNET: Final = 0x40000000
_REQUEST_BYTES_MAX: Final = 1 << 20
_lock = threading.Lock()
_enabled = False


@contextlib.contextmanager
def enabled(on: bool = True) -> Iterator[None]:
    """Makes `popen` fork. Benchmarks share the fixtures but must measure real starts, so it is off by default."""
    global _enabled
    before, _enabled = _enabled, on
    try:
        yield
    finally:
        _enabled = before


def popen(argv: Sequence[str], **options: Any) -> subprocess.Popen[Any]:
    """As `subprocess.Popen`. Forks one of this environment's Cloudless programs, also behind `nsenter --net=PATH --`,
    and executes any other command."""
    words, network = [str(word) for word in argv], ""
    if words[0] == "nsenter" and words[1].startswith(_NETWORK_FLAG) and words[2] == "--":
        words, network = words[3:], words[1].removeprefix(_NETWORK_FLAG)
    for command, modules in _MODULES.items():
        if _enabled and tuple(words[: len(command)]) == command:
            return _Forked(words[len(command) - 1 :], modules, network, **options)
    return subprocess.Popen(argv, **options)


def run(argv: Sequence[str], stdin: bytes = b"", **options: Any) -> subprocess.CompletedProcess[bytes]:
    """Runs `popen` to its end, and captures its output."""
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with popen(argv, **pipes | options) as process:
        try:
            out, errors = process.communicate(stdin)
        except BaseException:
            process.kill()
            raise
    return subprocess.CompletedProcess(argv, process.returncode, out, errors)


class _Forked(subprocess.Popen[Any]):
    """The process is not this one's child. Its parent writes its pid and then its exit status to a socket."""

    def __init__(self, argv: list[str], modules: tuple[str, ...], network: str, **options: Any) -> None:
        self._modules = modules
        self._request = {
            "argv": argv,
            "network": network,
            "cwd": str(options.get("cwd") or os.getcwd()),
            "env": dict(os.environ if options.get("env") is None else options["env"]),
        }
        super().__init__(argv, **options)

    def _get_handles(self, *streams: Any) -> tuple[int, ...]:
        handles: tuple[int, ...] = super()._get_handles(*streams)  # type: ignore[misc]
        self._handles = handles
        return handles

    def _execute_child(self, *_: Any) -> None:
        stdin, _, _, stdout, _, stderr = self._handles  # type: ignore[assignment]
        streams = [inherited if given == -1 else given for inherited, given in enumerate((stdin, stdout, stderr))]
        self._status, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with theirs, _lock:
            socket.send_fds(_server(self._modules), [json.dumps(self._request).encode()], [*streams, theirs.fileno()])
        self._close_pipe_fds(*self._handles)  # type: ignore[attr-defined]
        if not (pid := self._status.recv(16)):
            raise OSError(f"the fork server of {self._modules[0]} exited: see its traceback on stderr")
        self.pid = int(pid)

    def poll(self) -> int | None:
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.wait(0)
        return self.returncode

    def wait(self, timeout: float | None = None) -> int:
        if self.returncode is None:
            poller = select.poll()
            poller.register(self._status, select.POLLIN)
            if not poller.poll(None if timeout is None else max(timeout, 0) * 1000):
                raise subprocess.TimeoutExpired(self.args, timeout or 0)
            self.returncode = int(self._status.recv(16, socket.MSG_PEEK))  # another thread may be waiting, too
        return self.returncode

    def __del__(self) -> None:
        self._status.close()


@functools.cache
def _server(modules: tuple[str, ...]) -> socket.socket:
    """Starts a server, which exits when this process does."""
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    with theirs:
        os.posix_spawn(
            sys.executable,
            [sys.executable, "-P", "-m", __name__, *modules],
            os.environ,
            file_actions=[(os.POSIX_SPAWN_DUP2, theirs.fileno(), 0), (os.POSIX_SPAWN_DUP2, 2, 1)],
        )
    return ours


def _serve(modules: list[str]) -> None:
    os.setsid()  # not through `posix_spawn`, which cannot do it in the Python of conda-forge
    before = dict(os.environ)
    os.environ.setdefault("GRPC_VERBOSITY", "NONE")  # as cloudlessctl does before it imports gRPC
    gc.disable()
    program, *packages = [importlib.import_module(name) for name in modules]
    for package in packages:
        for module in pkgutil.walk_packages(getattr(package, "__path__", []), f"{package.__name__}."):
            importlib.import_module(module.name)
    gc.collect()
    gc.freeze()
    gc.enable()
    defaults = {name: value for name, value in os.environ.items() if name not in before}  # set by the imports
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    requests = socket.socket(fileno=os.dup(0))
    while (received := socket.recv_fds(requests, _REQUEST_BYTES_MAX, 4))[0]:
        *streams, status = received[1]
        if os.fork() == 0:
            requests.close()
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            if pid := os.fork():
                _report(pid, status, streams)
            os.close(status)
            _enter(json.loads(received[0]), streams, defaults)
            _run(program.main)
        for descriptor in received[1]:
            os.close(descriptor)


def _report(pid: int, status: int, streams: list[int]) -> NoReturn:
    for descriptor in (0, 1, 2, *streams):
        os.close(descriptor)
    with contextlib.suppress(OSError):  # the test no longer waits
        os.write(status, b"%d" % pid)
        os.write(status, b"%d" % os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
    os._exit(0)


def _run(main: Callable[[], int]) -> NoReturn:
    """Exits as the interpreter does, except that it does not free each object, which takes 0.3 s."""
    try:
        code = main()
    except SystemExit as ended:
        if not isinstance(ended.code, int):
            raise
        code = ended.code
    threading._shutdown()  # type: ignore[attr-defined]
    atexit._run_exitfuncs()
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(code)


def _enter(request: dict[str, Any], streams: list[int], defaults: dict[str, str]) -> None:
    """Gives this process what `exec` would have."""
    os.setsid()
    for target, descriptor in enumerate(streams):
        os.dup2(descriptor, target)
        os.close(descriptor)
    sys.stdin = open(0, closefd=False)  # noqa: SIM115
    sys.stdout = open(1, "w", closefd=False)  # noqa: SIM115
    sys.stderr = open(2, "w", buffering=1, errors="backslashreplace", closefd=False)  # noqa: SIM115
    libc = ctypes.CDLL(None, use_errno=True)
    if request["network"]:
        with open(request["network"]) as namespace:
            if libc.setns(namespace.fileno(), _CLONE_NEWNET):
                raise OSError(ctypes.get_errno(), f"cannot enter {request['network']}")
    Path("/proc/self/comm").write_text(Path(request["argv"][0]).name)
    os.chdir(request["cwd"])
    os.environ.clear()
    os.environ.update(defaults | request["env"])
    sys.argv = request["argv"]


if __name__ == "__main__":
    _serve(sys.argv[1:])
