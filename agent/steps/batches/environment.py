"""The Python and the packages that a batch brings to a warm replica."""

from __future__ import annotations

import contextlib
import os
from typing import Final

from cloudless.agent.runtime import batch_shell
from cloudless.agent.steps.artifacts import Artifacts, blocking
from cloudless.agent.steps.shared_files import entered
from cloudless.core.spec import BatchCommand
from cloudless.errors import InvalidArgument
from cloudless.workflow.artifacts import Span

PACKAGES: Final = "packages"


class Environment:
    """`platform` selects the packages. `own_python`: the replica is a process, and gets the agent's interpreter as
    `python`. `seen_at` is the path at which the replica sees the batch's directory."""

    def __init__(self, each: BatchCommand, *, platform: str, own_python: bool, seen_at: str) -> None:
        self._each, self._platform, self._own_python, self._seen_at = each, platform, own_python, seen_at

    async def install(self, root: int, store: Artifacts) -> None:
        """Fills the batch's directory, unless that was done. Raises OSError, ValueError and CloudlessError."""
        each = self._each
        if each.packages and self._platform not in each.packages:
            what = f"the batch has no Python packages for {self._platform}"
            raise InvalidArgument(what, remedy="a batch that starts while this node is joined gets them")
        if each.packages and not os.access(PACKAGES, os.F_OK, dir_fd=root, follow_symlinks=False):
            span = Span.parse(each.packages[self._platform])
            await store.unpack(span, root, PACKAGES, compressed=True, writable=False)
        if self._own_python:
            await blocking(_link_python, root)

    def shell_lines(self) -> list[str]:
        """The lines with which an item's script enters the environment, after it has set the user's variables."""
        root = f'"${batch_shell.DIRECTORY_VARIABLE}"'
        lines = [f'export PATH={root}/bin:"$PATH"'] * self._own_python
        lines += [f'export PYTHONPATH={root}/{PACKAGES}"${{PYTHONPATH:+:$PYTHONPATH}}"'] * bool(self._each.packages)
        return lines


def _link_python(root: int) -> None:
    with entered(root, "bin", make=True) as directory:
        for name in ("python", "python3"):
            with contextlib.suppress(FileExistsError):
                os.symlink(batch_shell.interpreter(), name, dir_fd=directory)
