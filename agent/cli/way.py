"""Reports for the installer without root how this node runs workloads, and what a better way needs.

    python -m cloudless.agent.cli.way --config FILE [--is-rootless | --lacks-sandbox]

With a switch it prints nothing, and exits with status 1 unless the node runs containers, or its processes would have no
sandbox.
"""

import asyncio
import os
import shutil
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from cloudless.agent import parts
from cloudless.agent.cli import trial
from cloudless.agent.cli.add_parts import Sources
from cloudless.agent.owner import terms_file
from cloudless.agent.rootless import delegation, mode, prerequisites
from cloudless.agent.rootless.namespaces import Namespaces
from cloudless.agent.runtime.process import consent
from cloudless.config import AgentConfig, LogConfig, load
from cloudless.errors import CloudlessError
from cloudless.observe import log as logging_setup
from cloudless.release import metadata
from cloudless.release.parts import WASM

_IS_ROOTLESS, _LACKS_SANDBOX = _SWITCHES = ("--is-rootless", "--lacks-sandbox")
_LIMITS: Final = ("cpu", "memory", "pids")


def described(config: AgentConfig, *, termux: bool) -> Iterator[str]:
    """Yields the lines of the report. On a node without containers, it runs trial workloads for that."""
    if mode.is_chosen(config):
        yield "It runs containers without root. Persistent volumes and host access need an installation as root."
        if unenforced := [name for name in _LIMITS if name not in _delegated_controllers(config)]:
            yield f'It cannot enforce {", ".join(unenforced)} limits: see "Limits without root" in docs/lend.md.'
        return
    terms = terms_file.read_terms(config.owner, terms_file.terms_file(config))
    yield from _results(asyncio.run(trial.failures(config, terms)))
    if not termux:
        yield "For containers without root:"
        yield from (f"  {lack.cause}\n    {lack.remedy}" for lack in prerequisites.missing())
        yield "  drain the node, set `runtime: {rootless: always}` in its settings, and restart the agent"
    if not terms.allow_unsandboxed and shutil.which("proot") is None:
        command = "pkg install proot" if termux else prerequisites.install_command(["proot"])
        yield f"Images also need proot: {command}"
    if termux and shutil.which("termux-battery-status") is None:
        yield "To read the battery, install the app Termux:API, and run: pkg install termux-api"


def _results(failures: Mapping[str, str]) -> Iterator[str]:
    """Yields a sentence on the outcome of each trial."""
    notes = {"an image": ", under proot, which is no sandbox"}
    if not failures["a process"] and consent.lacks_sandbox():
        notes["a process"] = ", without a sandbox: it can read and change all of your files"
    for kind, cause in failures.items():
        yield f"It did not run {kind}: {cause}" if cause else f"It ran {kind}{notes.get(kind, '')}."


def _fetch_engine(settings: Path) -> None:
    """Fetches the WebAssembly engine, so that a phone can try it now: Android's rules may break it."""
    directory = parts.OWN.directory
    try:
        sources = Sources(metadata.load(directory), directory=directory, settings=settings)
        asyncio.run(parts.OWN.ensure(WASM, read=sources.read))
    except CloudlessError as error:
        sys.stdout.write(f"warning: {error.message}\n")


def _delegated_controllers(config: AgentConfig) -> frozenset[str]:
    """Returns the controllers of the replicas' cgroup in the rootless scope; empty if there is none."""
    namespaces = Namespaces(config.data_dir)
    scope = delegation.scope_of(namespaces.holder() or 0, namespaces.name)
    return delegation.controllers(f"{scope}/{config.runtime.cgroup_prefix}") or frozenset()


def main(arguments: list[str]) -> int:
    """Prints how this node runs workloads, or answers a yes/no switch through the exit status."""
    config = load(AgentConfig, "way", [word for word in arguments if word not in _SWITCHES], os.environ)
    if _IS_ROOTLESS in arguments:
        return int(not mode.is_chosen(config))
    if _LACKS_SANDBOX in arguments:
        return int(not consent.lacks_sandbox())
    logging_setup.configure(LogConfig(level="error"), "agent")
    termux = "TERMUX_VERSION" in os.environ or "/com.termux/" in os.environ.get("PREFIX", "")
    if termux and "wasm" in config.runtime.names and parts.OWN.missing([WASM]):
        _fetch_engine(Path(arguments[arguments.index("--config") + 1]))
    sys.stdout.writelines(f"{line}\n" for line in described(config, termux=termux))
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
