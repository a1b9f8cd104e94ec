"""A laptop that connects with wg-quick. It has a resolv.conf of its own, so the machine's is never changed."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

from cloudless.testing.missing import missing

_WITH_RESOLVER = 'mount --bind "$0" /etc/resolv.conf && exec "$@"'


def require_wireguard() -> None:
    for program in ("wg", "wg-quick", "wireguard-go"):
        if shutil.which(program) is None:
            missing(f"{program} is not installed")


class PrivateDevice:
    """`enter` runs a program in its network namespace. `link` must be unique on the machine."""

    def __init__(self, directory: Path, enter: Sequence[str], *, link: str) -> None:
        directory.mkdir()
        self._file, resolver, resolvconf = (
            directory / f"{link}.conf",
            directory / "resolv.conf",
            directory / "resolvconf",
        )
        resolver.touch()
        resolvconf.write_text(f'#!/bin/sh\n[ "$1" != -a ] || cat > {resolver}\n')
        resolvconf.chmod(0o755)
        # wg-quick puts its own directory first in PATH, where it must not find the machine's resolvconf.
        shutil.copy(str(shutil.which("wg-quick")), directory)
        environment = ("env", "-i", f"PATH={directory}:{os.environ['PATH']}")
        self.enter = [*enter, "unshare", "--mount", "sh", "-c", _WITH_RESOLVER, str(resolver), *environment]

    def run(self, *argv: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([*self.enter, *argv], capture_output=True, text=True, timeout=120, check=False)

    def up(self, configuration: str) -> None:
        self.down()
        self._file.touch(0o600)
        self._file.write_text(configuration)
        done = self.run("wg-quick", "up", str(self._file))
        assert done.returncode == 0, done.stderr

    def down(self) -> None:
        self.run("wg-quick", "down", str(self._file))
        # wireguard-go removes its socket when it exits, and a successor cannot start before that.
        self.run("sh", "-c", f"while wg show interfaces | grep -qw {self._file.stem}; do sleep 0.05; done")


def status(enter: Sequence[str], url: str, *options: str, timeout_s: float = 1) -> int:
    """The HTTP status that curl gets on that host; 0: none."""
    argv = [*enter, "curl", "-s", "--noproxy", "*", "-o", "/dev/null", "-w", "%{http_code}", "-m", str(timeout_s)]
    return int(subprocess.run([*argv, *options, url], capture_output=True, timeout=120, check=False).stdout)
