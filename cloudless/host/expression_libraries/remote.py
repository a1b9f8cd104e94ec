"""Forwards calls of the CEL library to `server` in another Python. The classes have the library's method names."""

from __future__ import annotations

import contextlib
import os
import subprocess
import sys
import tempfile
import textwrap
import threading
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from functools import cache
from pathlib import Path
from typing import Any, Final

import msgspec

from cloudless.errors import FailedPrecondition, Internal
from cloudless.host import package_tools
from cloudless.host.caches import cache_directory
from cloudless.host.expression_libraries import server
from cloudless.host.python_packages.pip_settings import PipSettings

PIN: Final = "cel-expr-python==0.1.4"  # as in constraints.txt
# As in `release.installation`, which the small wheel lacks.
RELEASE_PYTHONS: Final = ("~/.local/lib/cloudless-agent/current/bin/python", "/opt/cloudless/current/bin/python")
_NEWEST_PYTHON: Final = (3, 14)  # for which that has wheels


class Server:
    def __init__(self, python: Sequence[str | Path], environment: Mapping[str, str]) -> None:
        """Starts the process, and waits until it has loaded the library. Raises ImportError with its message."""
        self._lock = threading.Lock()
        self._start = (python, environment)
        self._process: Any = None
        self._launch()

    def _launch(self) -> None:
        python, environment = self._start
        with tempfile.TemporaryFile("w+", errors="replace") as said:
            self._process = subprocess.Popen(
                [*python, "-I", server.__file__],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=said,
                env=environment,
                start_new_session=True,  # Ctrl-C is for the caller, whose exit ends the input
            )
            try:
                self._receive()
            except EOFError:
                self._process.communicate()
                said.seek(0)
                raise ImportError(textwrap.shorten(said.read(), 200)) from None
        self._owner = os.getpid()  # the process that may use the pipes; 0 while they are out of step

    def _receive(self) -> Any:
        return server.receive(self._process.stdout)

    def ask(self, *request: object) -> Any:
        """Raises what the library raises. If the process is gone, raises Internal: that is no result of the expression,
        and a coordinator must not store it as one."""
        with self._lock:
            try:
                if self._owner != os.getpid():  # a forked child shares the pipes of its parent
                    with contextlib.suppress(OSError):
                        self._process.stdin.close()
                    self._launch()
                server.send(self._process.stdin, request)
                self._owner = 0  # an interrupt would leave this answer in the pipe for the next request
                error, answer = self._receive()
                self._owner = os.getpid()
            except (OSError, EOFError, ImportError):
                self._owner = 0
                raise Internal("the process that evaluates CEL expressions has ended") from None
        if error:
            raise server.ERRORS[error](answer)
        return answer


def connect() -> Server:
    """Returns a server in the Python of a release on this computer, or else in one that uv prepares. Raises
    ImportError."""
    found = _connect()
    if isinstance(found, str):
        raise ImportError(found)
    return found


@cache  # a failure too, which would otherwise be repeated for each expression
def _connect() -> Server | str:
    for python in map(os.path.expanduser, RELEASE_PYTHONS):
        with contextlib.suppress(ImportError, OSError):
            return Server([python], os.environ)
    try:
        command, environment = list(_python_by_uv()), _environment_of_uv()
        with contextlib.suppress(ImportError):  # uv would ask the index even for what it has fetched before
            return Server(command, environment | {"UV_OFFLINE": "1"})
        return Server(command, environment)
    except (ImportError, OSError, FailedPrecondition) as error:
        return f"it could not be fetched: {error}"


def _python_by_uv() -> Iterator[str]:
    python = sys.executable if sys.version_info[:2] <= _NEWEST_PYTHON else "{}.{}".format(*_NEWEST_PYTHON)
    yield from (package_tools.uv(), "--quiet", "--system-certs", "run", "--no-project", "--isolated", "--no-build")
    yield from (f"--python={python}", f"--with={PIN}", f"--with=msgspec=={msgspec.__version__}")
    yield from ("--no-index",) if PipSettings().is_on("no-index") else ()
    yield "python"


def _environment_of_uv() -> dict[str, str]:
    own_cache = {"UV_CACHE_DIR": str(cache_directory("uv"))}
    return own_cache | PipSettings().environment(Path.cwd(), has_own_index=False)


@dataclass(frozen=True)
class _Type:
    _name: str

    def name(self) -> str:
        return self._name


@dataclass(frozen=True)
class _Value:
    _type: str
    _plain: Any

    def type(self) -> _Type:
        return _Type(self._type)

    def plain_value(self) -> object:
        return timedelta(*self._plain) if self._type == "DURATION" else self._plain


class _Program:
    def __init__(self, process: Server, source: tuple[object, ...]) -> None:
        self._process, self._source = process, source
        self._type, self._serialized = process.ask(source, None)

    def return_type(self) -> _Type:
        return _Type(self._type)

    def serialize(self) -> bytes:
        return bytes(self._serialized)

    def eval(self, data: Mapping[str, Any]) -> _Value:
        return _Value(*self._process.ask(self._source, data))


@dataclass(frozen=True)
class Environment:
    _process: Server
    _variables: tuple[str, ...]
    _extended: bool

    def compile(self, text: str, disable_check: bool = False) -> _Program:
        return _Program(self._process, (self._variables, self._extended, text, disable_check))

    def Activation(self, variables: Mapping[str, Any]) -> Mapping[str, Any]:  # noqa: N802
        return variables
