"""For the installer without root: how this node runs workloads, and what a better way needs.

    python -m cloudless.agent.cli.way --config FILE [--is-rootless]

With `--is-rootless` it prints nothing, and exits with status 1 unless the node runs containers.
"""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Iterator
from typing import Final

from cloudless.agent.owner import terms_file
from cloudless.agent.rootless import delegation, mode, prerequisites
from cloudless.agent.rootless.namespaces import Namespaces
from cloudless.config import AgentConfig, load

_SWITCH: Final = "--is-rootless"
_LIMITS: Final = ("cpu", "memory", "pids")


def described(config: AgentConfig, *, termux: bool) -> Iterator[str]:
    if mode.is_chosen(config):
        yield "It runs containers without root. Persistent volumes and host access need an installation as root."
        if unenforced := [name for name in _LIMITS if name not in _delegated(config)]:
            yield f'It cannot enforce {", ".join(unenforced)} limits: see "Limits without root" in docs/lend.md.'
        return
    allowed = terms_file.read_terms(config.owner, terms_file.terms_file(config)).allow_unsandboxed
    has_proot = shutil.which("proot") is not None
    if allowed and has_proot:
        yield "It runs processes, modules, and images under proot, which is no sandbox."
    else:
        yield "It runs processes and modules, but no images."
    if not termux:
        yield "For containers without root:"
        yield from (f"  {lack.cause}\n    {lack.remedy}" for lack in prerequisites.missing())
        yield "  drain the node, set `runtime: {rootless: always}` in its settings, and restart the agent"
    if not (allowed and has_proot):
        yield "For images under proot, which is no sandbox:"
        if not has_proot:
            yield f"  {'pkg install proot' if termux else prerequisites.install_command(['proot'])}"
        if not allowed:
            yield "  cloudless-agent owner set --allow-unsandboxed true"
    if termux and shutil.which("termux-battery-status") is None:
        yield "To read the battery, install the app Termux:API, and run: pkg install termux-api"


def _delegated(config: AgentConfig) -> frozenset[str]:
    namespaces = Namespaces(config.data_dir)
    scope = delegation.scope_of(namespaces.holder() or 0, namespaces.name)
    return delegation.controllers(f"{scope}/{config.runtime.cgroup_prefix}") or frozenset()


def main(arguments: list[str]) -> int:
    config = load(AgentConfig, "way", [each for each in arguments if each != _SWITCH], os.environ)
    if _SWITCH in arguments:
        return int(not mode.is_chosen(config))
    termux = "TERMUX_VERSION" in os.environ or "/com.termux/" in os.environ.get("PREFIX", "")
    sys.stdout.writelines(f"{line}\n" for line in described(config, termux=termux))
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
