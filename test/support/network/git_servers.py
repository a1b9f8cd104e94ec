"""A repository, and git's own servers for it: `git daemon`, `git http-backend` behind a token, and sshd."""

from __future__ import annotations

import base64
import os
import socket
import subprocess
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, Final

from cloudless.testing.addresses import free_port
from cloudless.testing.fixtures.starting import until_started
from cloudless.testing.missing import missing

TOKEN: Final = "token-of-the-test"  # noqa: S105
_SSHD: Final = Path(__file__).resolve().parents[3] / "build/sshd"
_ENVIRONMENT: Final = {"PATH": os.defpath, "GIT_CONFIG_GLOBAL": os.devnull, "GIT_CONFIG_NOSYSTEM": "1"}


class Repository:
    """The bare repository `served/app.git` below a directory, and a clone that pushes to its branch main."""

    def __init__(self, directory: Path) -> None:
        self.directory, self.bare, self.clone = directory, directory / "served/app.git", directory / "clone"
        self.clone.mkdir(parents=True)
        self.git("init", "--bare", "-b", "main", str(self.bare))
        self.git("init", "-b", "main")

    def git(self, *arguments: str, stdin: str = "") -> str:
        command = ["git", "-c", "user.name=Tester", "-c", "user.email=tester@example.org", *arguments]
        done = subprocess.run(command, cwd=self.clone, env=_ENVIRONMENT, input=stdin, capture_output=True, text=True)
        assert not done.returncode, done.stderr
        return done.stdout.strip()

    def push(self, subject: str, files: Mapping[str, str | bytes | Path]) -> str:
        """Returns the commit's id. A path becomes a symbolic link, and a program is executable."""
        for name, content in files.items():
            path = self.clone / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.unlink(missing_ok=True)
            if isinstance(content, Path):
                path.symlink_to(content)
            else:
                path.write_bytes(data := content.encode() if isinstance(content, str) else content)
                path.chmod(0o755 if data.startswith((b"\x7fELF", b"#!")) else 0o644)
        self.git("add", "-A")
        self.git("commit", "--allow-empty", "-m", subject)
        self.git("push", str(self.bare), "main")
        return self.git("rev-parse", "HEAD")


@contextmanager
def _listening(command: Sequence[str], host: str, port: int) -> Iterator[None]:
    with subprocess.Popen(command, env=_ENVIRONMENT, stdin=subprocess.DEVNULL) as process:
        try:
            until_started(process, lambda: socket.create_connection((host, port)), retry=(OSError,)).close()
            yield
        finally:
            process.terminate()


@contextmanager
def git_daemon(repository: Repository, host: str = "127.0.0.1", port: int = 0) -> Iterator[str]:
    """Yields the repository's URL."""
    port, program = port or free_port(), f"{repository.git('--exec-path')}/git-daemon"
    flags = [f"--listen={host}", f"--port={port}", f"--base-path={repository.bare.parent}"]
    with _listening([program, "--export-all", "--reuseaddr", "--log-destination=none", *flags], host, port):
        yield f"git://{host}:{port}/app.git"


@contextmanager
def http_backend(repository: Repository, host: str = "127.0.0.1") -> Iterator[str]:
    """Yields the repository's URL. A request needs TOKEN as its password."""

    class Gateway(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            given = base64.b64decode(self.headers.get("Authorization", "").removeprefix("Basic ")).decode()
            body = self._body()
            if given.partition(":")[2] != TOKEN:
                self.send_error(401)
                return
            path, _, query = self.path.partition("?")
            variables = {"GIT_PROJECT_ROOT": str(repository.bare.parent), "GIT_HTTP_EXPORT_ALL": "1"}
            variables |= {"REQUEST_METHOD": self.command, "PATH_INFO": path, "QUERY_STRING": query}
            variables |= {"CONTENT_TYPE": self.headers.get("Content-Type", "")}
            variables |= {"GIT_PROTOCOL": self.headers.get("Git-Protocol", "")}
            done = subprocess.run(
                ["git", "http-backend"], input=body, env=_ENVIRONMENT | variables, capture_output=True
            )
            status = done.stdout[8:11] if done.stdout.startswith(b"Status: ") else b"200"
            self.wfile.write(b"HTTP/1.0 " + status + b" -\r\n" + done.stdout)

        def do_POST(self) -> None:
            self.do_GET()

        def _body(self) -> bytes:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            while "Transfer-Encoding" in self.headers and (size := int(self.rfile.readline(), 16)):
                body += self.rfile.read(size + 2)[:-2]
            return body

        def log_message(self, format: str, *args: Any) -> None:
            pass

    with ThreadingHTTPServer((host, 0), Gateway) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield f"http://{host}:{server.server_port}/app.git"
        finally:
            server.shutdown()


def ssh_key(path: Path, kind: str = "ed25519") -> str:
    """Writes a new key, and PATH.pub. Returns its fingerprint."""
    keygen = next(_SSHD.rglob("ssh-keygen"), "ssh-keygen")
    path.unlink(missing_ok=True)
    subprocess.run([keygen, "-q", "-t", kind, "-N", "", "-f", path], check=True)
    return subprocess.run([keygen, "-lf", path], check=True, capture_output=True, text=True).stdout.split()[1]


@contextmanager
def sshd(repository: Repository, host: str = "127.0.0.1", port: int = 0) -> Iterator[str]:
    """Yields the repository's URL. The server has the key `host` of the repository's directory, and accepts
    `deploy.pub`. Its users and its /run exist only in a mount namespace of its own."""
    if os.geteuid() or not (_SSHD / "usr/sbin/sshd").exists():
        missing("root, and OpenSSH's server from scripts/setup --dev --system")
    home, port = repository.directory, port or free_port()
    (home / "passwd").write_text(f"git:*:0:0::{home}:/usr/bin/git-shell\nsshd:*:100:100::/run/sshd:/bin/false\n")
    settings = [f"ListenAddress {host}:{port}", f"HostKey {home}/host", f"AuthorizedKeysFile {home}/deploy.pub"]
    settings += ["StrictModes no", "PidFile none", "AcceptEnv GIT_PROTOCOL", "DisableForwarding yes", "LogLevel QUIET"]
    settings += ["PasswordAuthentication no", "KbdInteractiveAuthentication no"]
    helpers = {"SshdSessionPath": "sshd-session", "SshdAuthPath": "sshd-auth"}  # since OpenSSH 9.8
    settings += [f"{key} {path}" for key, name in helpers.items() for path in _SSHD.glob(f"usr/lib/*/{name}")]
    (home / "sshd_config").write_text("\n".join(settings))
    start = 'mount --bind "$0/passwd" /etc/passwd && mount -t tmpfs none /run && mkdir -m 755 /run/sshd && exec "$@"'
    command = ["unshare", "-m", "sh", "-c", start, str(home), f"{_SSHD}/usr/sbin/sshd", "-Def", f"{home}/sshd_config"]
    with _listening(command, host, port):
        yield f"ssh://git@{host}:{port}{repository.bare}"
