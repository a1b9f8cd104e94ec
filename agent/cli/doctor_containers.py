"""Implements the checks of `cloudless-agent doctor` that concern containers, with or without root.

Run as a program, it prints the features that a rootless node has inside its namespaces.
"""

import dataclasses
import json
import subprocess
import sys
import tempfile
from collections.abc import Generator, Sequence
from pathlib import Path
from typing import Final

import structlog

from cloudless.agent.rootless import mode, prerequisites
from cloudless.agent.rootless.namespaces import Namespaces
from cloudless.config import AgentConfig, RuntimeConfig
from cloudless.core.model import Feature
from cloudless.findings import OK, PROBLEM, WARNING, Diagnosis

_TIMEOUT_S: Final = 60


def containerd_features(config: AgentConfig) -> Sequence[Feature]:
    """Probes the host for its container features, except those that only a running agent can tell."""
    from cloudless.agent.network.kernel.families import why_no_ipv6
    from cloudless.agent.runtime.containerd import host
    from cloudless.agent.runtime.containerd.image_store.images import this_platform

    here = host.detect(architecture=this_platform().architecture, cgroup_prefix=config.runtime.cgroup_prefix)
    with tempfile.TemporaryDirectory() as scratch:
        place = Path(scratch)
        found = host.features(
            here,
            seccomp_dir=config.runtime.seccomp_dir,
            overlay=False,
            folder=place,
            state=place,
            resolves=False,
            ipv6=not why_no_ipv6(),
        )
    return [feature for feature in found if feature.name != "containerd.egress-names"]  # only a running agent can tell


def rootless_findings(config: AgentConfig) -> Generator[Diagnosis, None, Sequence[Feature]]:
    """Yields findings on containers for an agent without root. Returns the features of its containerd, if that runs."""
    chosen, holder = mode.is_chosen(config), Namespaces(config.data_dir).holder()
    if chosen and holder is not None:
        # In another process, because one that has threads cannot enter a user namespace.
        place = (str(config.data_dir), config.runtime.cgroup_prefix, str(holder))
        command = [sys.executable, "-P", "-m", __name__, *place]
        try:
            done = subprocess.run(command, capture_output=True, text=True, timeout=_TIMEOUT_S, check=True)
        except subprocess.SubprocessError as error:
            said = str(getattr(error, "stderr", "") or error).strip().rpartition("\n")[2]
            yield Diagnosis(PROBLEM, "rootless", f"cannot examine the namespaces of the containers: {said}")
            return ()
        yield Diagnosis(OK, "rootless", "containers run without root, in RootlessKit")
        return [Feature(**fields) for fields in json.loads(done.stdout)]
    lacks = prerequisites.missing()
    for lack in lacks:
        text = f"containers cannot run without root: {lack.cause}"
        yield Diagnosis(PROBLEM if chosen else WARNING, "rootless", text, lack.remedy)
    if not lacks and (chosen or mode.would_choose(config)):
        yield Diagnosis(OK, "rootless", "the agent starts containerd in RootlessKit")
    elif not lacks:
        remedy = "run the installer again with --role agent --containers"
        yield Diagnosis(WARNING, "rootless", "this device could run containers without root, but does not", remedy)
    return ()


def main(data_dir: str, cgroup_prefix: str, holder: str) -> None:
    """Enters the rootless namespaces, and prints containerd's features as JSON."""
    config = AgentConfig(data_dir=Path(data_dir), runtime=RuntimeConfig(cgroup_prefix=cgroup_prefix))
    structlog.configure(logger_factory=structlog.PrintLoggerFactory(sys.stderr))  # stdout has the result
    found = containerd_features(mode.enter(config, int(holder)))
    json.dump([dataclasses.asdict(feature) for feature in found], sys.stdout)


if __name__ == "__main__":
    main(*sys.argv[1:])
