"""The shell command that installs the agent and joins a machine to the fabric."""

from __future__ import annotations

import shlex
from typing import Final

_FOLDER: Final = "cloudless"


def line_for(jwt: str, *, node: str = "", archive: str = "", dedicated: bool = False) -> str:
    """The line for a POSIX shell. `printf` is a shell builtin, so the token appears in no process's arguments."""
    fetch = f"mkdir -p {_FOLDER} && curl -fsSL {shlex.quote(archive)} | tar -xz --strip-components=1 -C {_FOLDER} && "
    install = [f"{_FOLDER}/deployments/install", "--role", "agent", *(["--name", node] if node else [])]
    install += ["--dedicated"] if dedicated else []
    pipe = f"printf %s {shlex.quote(jwt)} | {shlex.join([*install, '--join-token-file', '-'])}"
    return f" {fetch if archive else ''}{pipe}"
