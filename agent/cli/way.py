"""Tells the user of the installer what this node runs, and the one command that adds more.

    python -m cloudless.agent.cli.way --config FILE [--is-rootless | --lacks-sandbox | --add-containers]

The first two switches print nothing, and exit with status 1 unless the node runs containers without root, or its
processes would have no sandbox. The third makes the agent run containers from its next start. The variable
INSTALLER_COMMAND has the command that runs the installer again.
"""

import asyncio
import os
import shutil
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from cloudless.agent import parts
from cloudless.agent.cli import trial
from cloudless.agent.cli.add_parts import Sources
from cloudless.agent.owner import contribution, terms_file
from cloudless.agent.rootless import delegation, mode, prerequisites
from cloudless.agent.rootless.namespaces import Namespaces
from cloudless.agent.runtime.process import consent
from cloudless.config import AgentConfig, LogConfig, load
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.observe import log as logging_setup
from cloudless.release import metadata
from cloudless.release.parts import WASM
from cloudless.wording import counted

_IS_ROOTLESS, _LACKS_SANDBOX, _ADD_CONTAINERS = _SWITCHES = ("--is-rootless", "--lacks-sandbox", "--add-containers")
_LIMITS: Final = ("cpu", "memory", "pids")
_WORK: Final = {"containerd": "containers", "process": "programs", "wasm": "WebAssembly modules"}
_CONSENT: Final = "cloudless-agent owner set --allow-unsandboxed true"


def described(config: AgentConfig, *, termux: bool, installer: str) -> Iterator[str]:
    """Yields the lines of the report. On a node without root and containers, it runs trial workloads for that."""
    work = {name: text for name, text in _WORK.items() if name in config.runtime.names}
    if os.geteuid() == 0:
        if not os.path.exists(config.runtime.containerd_address):
            work.pop("containerd", None)
        yield _runs(work.values())
    elif mode.is_chosen(config):
        yield _runs((work | {"containerd": "containers without root"}).values())
        yield "Host access and enforced volume sizes need an installation as root."
        if unenforced := [name for name in _LIMITS if name not in _delegated_controllers(config)]:
            yield f'It cannot enforce {", ".join(unenforced)} limits: see "Limits without root" in docs/lend.md.'
    else:
        terms = terms_file.read_terms(config.owner, terms_file.terms_file(config))
        failures = asyncio.run(trial.failures(config, terms))
        yield from without_containers(
            failures, has_consent=terms.allow_unsandboxed, lacks_sandbox=consent.lacks_sandbox()
        )
        if termux:
            yield from _more_in_termux(has_consent=terms.allow_unsandboxed)
        elif mode.is_possible(config):
            yield to_add_containers(prerequisites.missing(), installer=installer)


def without_containers(failures: Mapping[str, str], *, has_consent: bool, lacks_sandbox: bool) -> Iterator[str]:
    """Yields what ran in the trials, and why the rest did not. Images are an exception that only consent allows, so
    their failure is worth a cause only after that."""
    names = {trial.PROCESS: _WORK["process"], trial.IMAGE: "container images", trial.MODULE: _WORK["wasm"]}
    ran = [kind for kind, cause in failures.items() if not cause]
    yield _runs(names[kind] for kind in ran)
    if trial.IMAGE in ran or (trial.PROCESS in ran and lacks_sandbox):
        exposed = "Programs and images have" if trial.PROCESS in ran and lacks_sandbox else "Images have"
        yield f"{exposed} no sandbox here, so they may read and change all of your files."
    for kind, cause in failures.items():
        if cause and (kind != trial.IMAGE or has_consent):
            yield f"It cannot run {names[kind]}: {cause}"


def to_add_containers(lacks: Sequence[prerequisites.Unmet], *, installer: str) -> str:
    if stuck := next((lack for lack in lacks if "sudo " not in lack.remedy), None):
        return f"It cannot run containers, because {stuck.cause}: {stuck.remedy}."
    steps = [lack.remedy[lack.remedy.index("sudo ") :] for lack in lacks]
    return f"To add containers, run: {' && '.join([*steps, f'{installer} --role agent --containers'])}"


def _runs(work: Iterable[str]) -> str:
    *others, last = list(work) or ["nothing yet"]
    return f"This node runs {', '.join(others)} and {last}." if others else f"This node runs {last}."


def _more_in_termux(*, has_consent: bool) -> Iterator[str]:
    steps = [*([] if shutil.which("proot") else ["pkg install proot"]), *([] if has_consent else [_CONSENT])]
    if steps:
        yield f"To add images, which have no sandbox and may change your files in Termux, run: {' && '.join(steps)}"
    if shutil.which("termux-battery-status") is None:
        yield "To read the battery, install the app Termux:API, and run: pkg install termux-api"


def _add_containers(config: AgentConfig) -> None:
    """Raises FailedPrecondition, and changes nothing, unless containers work and no replica is in the way."""
    if mode.is_chosen(config):
        return
    if replicas := contribution.read(config.data_dir).replicas:
        raise FailedPrecondition(
            f"this node has {counted(len(replicas), 'replica')}, which cannot stay through that change",
            remedy="run `cloudlessctl drain NODE`, then this again, then `cloudlessctl uncordon NODE`",
        )
    mode.choose(config)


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
    if _ADD_CONTAINERS in arguments:
        try:
            _add_containers(config)
        except CloudlessError as error:
            sys.stderr.write(f"{error}\n")
            return 1
        return 0
    termux = "TERMUX_VERSION" in os.environ or "/com.termux/" in os.environ.get("PREFIX", "")
    if termux and "wasm" in config.runtime.names and parts.OWN.missing([WASM]):
        _fetch_engine(Path(arguments[arguments.index("--config") + 1]))
    installer = os.environ.get("INSTALLER_COMMAND", "install")
    sys.stdout.writelines(f"{line}\n" for line in described(config, termux=termux, installer=installer))
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
