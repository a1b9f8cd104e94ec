"""Runs shell scripts on a machine through the user's own `ssh`, so that its configuration and prompts apply.

One connection stays open, and later commands share it. Its remote shell owns a temporary directory, which it removes
when the connection ends for any reason. Secrets travel only on standard input.
"""

import getpass
import os
import re
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from cloudless.ctl.arguments import usage
from cloudless.errors import FailedPrecondition, PermissionDenied, Unavailable

# `ssh` passes these parts to the shell of a ProxyCommand.
_DESTINATION: Final = re.compile(
    r"(?:ssh://)?(?P<user>\w[\w.@+-]{0,127}@)?"
    r"(?:(?P<host>\w[\w.-]{0,252})|\[(?P<v6>[0-9a-fA-F:.]{2,45})\])(?::(?P<port>\d{1,5}))?",
    re.ASCII,
)
_OPTIONS: Final = ("-T", "-o", "RemoteCommand=none", "-o", "ClearAllForwardings=yes", "-o", "ServerAliveInterval=15")
_MARK: Final = "cloudless-output"  # a login script may print before it
# /tmp is often in memory, and too small for a bundle.
_HOLD: Final = f"""
d=$(mktemp -d /var/tmp/cloudless.XXXXXX) || {{ echo; echo {_MARK}; exit; }}
trap 'rm -rf "$d"' EXIT; trap exit HUP TERM PIPE
echo; echo {_MARK} "$d" "$(id -u)" $SSH_CONNECTION; cat >/dev/null
"""
# The installer has a lock of its own. It outlives an interrupted command, and would outdate the next one's survey.
# The empty lines make the server notice a client that has gone to sleep, whose lock would otherwise last for hours.
_LOCK: Final = f"""
exec 9</run/systemd 8</etc/systemd/system; echo
flock -n 9 && flock -n 8 || {{ echo {_MARK} waiting; flock 9; flock 8; }}
exec 8<&-
echo {_MARK}
while sleep 10 >/dev/null && echo; do :; done 9<&- 2>/dev/null &
cat >/dev/null; kill $!
"""
_WITHOUT_SSH: Final = (
    "Without SSH, `cloudlessctl start` makes this computer a fabric, and `cloudlessctl join` then adds another device"
)
_SSH_FAILED: Final = 255
_NOT_FOUND: Final = 127
_CLEAN_UP_S: Final = 10
_PASSWORD_TRIES: Final = 3
_BLOCK_BYTES: Final = 2**18


def destination(text: str) -> list[str]:
    """Returns the arguments of `ssh` for `[USER@]HOST[:PORT]`. Raises InvalidArgument."""
    if not (match := _DESTINATION.fullmatch(text)):
        raise usage(
            f"{text[:100]!r} is not an SSH destination",
            "write [USER@]HOST[:PORT], with an IPv6 address in brackets; other options belong in ~/.ssh/config",
        )
    port = ["-p", match["port"]] if match["port"] else []
    return [*port, "--", (match["user"] or "") + (match["host"] or match["v6"])]


class Remote:
    """Runs scripts on a machine. `directory` is the temporary one there; `address` is its end of the connection."""

    def __init__(self, name: str, ssh: Sequence[str], *, directory: str, address: str) -> None:
        self.name, self.directory, self.address = name, directory, address
        self._ssh = ssh
        self._sudo: tuple[str, ...] = ()
        self._password = b""

    def host_name(self) -> str:
        """Returns the name or address that `ssh` connects to, after its configuration has replaced an alias."""
        shown = subprocess.run([self._ssh[0], "-G", *self._ssh[1:]], capture_output=True, text=True, check=False)
        return next((line.split()[1] for line in shown.stdout.splitlines() if line.startswith("hostname ")), "")

    def become_root(self) -> None:
        """Makes later scripts run through `sudo`. Asks for its password if needed. Raises PermissionDenied."""
        self._sudo = ("sudo", "-k", "-n")
        status, output = self.attempt("true")
        if status == _NOT_FOUND:
            raise PermissionDenied(f"{self.name} has no sudo", reason="SudoMissing", remedy="log in as root")
        # With -k, sudo always reads the password, so that it never reaches a script.
        for _ in range(_PASSWORD_TRIES if sys.stdin.isatty() else 1):
            if status == 0 or not (password := _read_password(f"Password for sudo on {self.name}: ")):
                break
            self._sudo, self._password = ("sudo", "-k", "-S", "-p", ""), password.encode() + b"\n"
            status, output = self.attempt("true")
        if status != 0:
            remedy = "enter its password at the prompt or as a line on standard input, or log in as root"
            if "sudoers" in output or "not allowed" in output:  # no password helps
                remedy = "log in as root, or as a user who may run any command with sudo"
            raise PermissionDenied(
                f"sudo on {self.name} failed: {' '.join(output.split())}", reason="SudoRefused", remedy=remedy
            )

    def attempt(
        self, script: str, *arguments: str, stdin: str = "", on_line: Callable[[str], None] = lambda line: None
    ) -> tuple[int, str]:
        """Runs a script as root. Returns its exit status, and its stdout or, if it failed, its stderr."""
        command = [*self._sudo, "sh", "-c", f"echo; echo {_MARK}; {script}", "sh", *arguments]
        lines: list[str] = []
        with tempfile.TemporaryFile() as errors, self._started(command, stderr=errors) as process:
            assert process.stdin is not None
            assert process.stdout is not None
            with suppress(BrokenPipeError), process.stdin:
                process.stdin.write(self._password + stdin.encode())
            _skip_to_mark(process.stdout)
            for line in process.stdout:
                lines.append(line.decode(errors="replace").rstrip("\n"))
                on_line(lines[-1])
            if (status := process.wait()) == 0:
                return 0, "\n".join(lines)
            errors.seek(0)
            cause = errors.read().decode(errors="replace").strip()
        if status == _SSH_FAILED:
            remedy = "run this command again; what it has started there may go on meanwhile"
            raise Unavailable(f"lost the connection to {self.name}{cause and f': {cause}'}", remedy=remedy)
        return status, cause

    def run(
        self, script: str, *arguments: str, stdin: str = "", on_line: Callable[[str], None] = lambda line: None
    ) -> str:
        """Runs a script as root and returns its stdout. Raises FailedPrecondition if it fails."""
        status, output = self.attempt(script, *arguments, stdin=stdin, on_line=on_line)
        if status != 0:
            raise FailedPrecondition(f"{self.name}: {output or f'exit status {status}'}", reason="RemoteFailed")
        return output

    @contextmanager
    def locked(self, on_wait: Callable[[], None]) -> Iterator[None]:
        """Waits until no `machine` command or installer works on the machine. The lock ends with the connection."""
        with self._started([*self._sudo, "sh", "-c", _LOCK], stderr=subprocess.DEVNULL) as process:
            assert process.stdin is not None
            assert process.stdout is not None
            with suppress(BrokenPipeError):
                process.stdin.write(self._password)
                process.stdin.flush()
            if _skip_to_mark(process.stdout).split()[1:]:
                on_wait()
                _skip_to_mark(process.stdout)
            yield

    def upload(self, file: Path, progress: Callable[[int], None]) -> None:
        """Copies a file into `directory`. `progress` gets the bytes sent."""
        command = ["sh", "-c", 'cat >"$0"', f"{self.directory}/{file.name}"]
        with file.open("rb") as source, tempfile.TemporaryFile() as output:
            with self._started(command, stdout=output, stderr=output) as process:
                assert process.stdin is not None
                with suppress(BrokenPipeError), process.stdin:
                    while block := source.read(_BLOCK_BYTES):
                        process.stdin.write(block)
                        progress(source.tell())
                if process.wait() == 0:
                    return
            output.seek(0)
            raise FailedPrecondition(
                f"cannot copy {file.name} to {self.name}: {output.read().decode(errors='replace').strip()}",
                reason="RemoteFailed",
                remedy="check the connection and the free space in /var/tmp, then run this command again",
            )

    def forward(self, address: str) -> str:
        """Makes `address` (host:port), as this computer reaches it, available on the machine's loopback until the
        connection ends. Returns the address there; empty if the server does not allow that."""
        if "-S" not in self._ssh:
            return ""
        control = self._ssh[self._ssh.index("-S") + 1]
        # Without the user's configuration, whose own forwardings would be requested too.
        command = ["ssh", "-F", os.devnull, "-S", control, "-O", "forward", "-R", f"127.0.0.1:0:{address}", "machine"]
        port = subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip()
        return f"127.0.0.1:{port}" if port.isdecimal() else ""

    def _started(self, command: Sequence[str], **streams: object) -> Running:
        """Starts the command on the machine through `ssh`."""
        return Running([*self._ssh, shlex.join(command)], **streams)


class Running(subprocess.Popen[bytes]):
    """Represents a process that ends with its block."""

    def __init__(self, command: Sequence[str], **streams: object) -> None:
        try:
            super().__init__(command, **{"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, **streams})  # type: ignore[call-overload]
        except FileNotFoundError:
            remedy = f"install OpenSSH's client. {_WITHOUT_SSH}"
            raise FailedPrecondition("ssh is not installed", remedy=remedy) from None

    def __exit__(self, *details: object) -> None:
        """Terminates the process, and then closes its pipes and waits for it."""
        self.terminate()
        with suppress(BrokenPipeError):
            super().__exit__(None, None, None)


@contextmanager
def connected(name: str) -> Iterator[Remote]:
    """Connects to `[USER@]HOST[:PORT]`, with root's rights. Raises InvalidArgument, Unavailable or PermissionDenied."""
    target = destination(name)
    with tempfile.TemporaryDirectory(prefix="cl") as private:
        # OpenSSH for Windows cannot share a connection.
        shared = ["-S", f"{private}/s".replace("%", "%%"), "-o", "ControlPersist=no"] if os.name == "posix" else []
        first = ["ssh", *_OPTIONS, *shared, *(["-o", "ControlMaster=yes"] if shared else []), *target]
        with Running([*first, shlex.join(["sh", "-c", _HOLD])]) as holder:
            assert holder.stdout is not None
            found = _skip_to_mark(holder.stdout)
            if not found:
                remedy = f"see the message of ssh above. {_WITHOUT_SSH}"
                raise Unavailable(f"cannot run commands on {name} over SSH", reason="SshFailed", remedy=remedy)
            if found.strip() == _MARK.encode():
                raise FailedPrecondition(
                    f"cannot write to /var/tmp on {name}",
                    reason="RemoteFailed",
                    remedy="see the message above; if the disk is full, free 1 GB, then run this command again",
                )
            _, directory, uid, *ends = found.decode(errors="replace").split()
            ssh = ["ssh", *_OPTIONS, *shared, "-o", "ControlMaster=no", *target]
            remote = Remote(name, ssh, directory=directory, address=ends[2] if len(ends) > 2 else "")
            if uid != "0":
                remote.become_root()
            yield remote
            with suppress(subprocess.TimeoutExpired):
                holder.communicate(timeout=_CLEAN_UP_S)


def _skip_to_mark(output: Iterable[bytes]) -> bytes:
    """Consumes the output up to the line with the mark and returns that line, or b"" if there is none."""
    return next((line for line in output if line.startswith(_MARK.encode())), b"")


def _read_password(prompt: str) -> str:
    """Prompts for a password on a terminal, or else reads one line of stdin; returns "" at EOF."""
    try:
        return getpass.getpass(prompt) if sys.stdin.isatty() else sys.stdin.readline(1024).rstrip("\r\n")
    except EOFError:
        return ""
