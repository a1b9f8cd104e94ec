"""Stops everything that a stopped agent has left running, for `install --stop`.

    python -m cloudless.agent.halt --config /etc/cloudless/agent.yaml

It runs the agent once more as if the owner had paused the device, except that batch work stops too. Replicas therefore
get their hooks and grace periods, and none counts as failed. Nothing is deleted. Exit codes: 0 nothing runs any more;
1 something may still run; 2 invalid settings; 4 the agent is running.
"""

import asyncio
import contextlib
import os
import sys
from typing import Final

from cloudless.agent import main as agent_main  # first, because it configures gRPC
from cloudless.agent.access import tunnel
from cloudless.agent.assembly import Agent
from cloudless.agent.ingress import proxy
from cloudless.agent.owner import contribution
from cloudless.agent.paths import INGRESS_DIRECTORY
from cloudless.agent.rootless import mode
from cloudless.agent.rootless.namespaces import Namespaces
from cloudless.agent.stand_in import link as stand_in
from cloudless.config import AgentConfig, load
from cloudless.errors import CloudlessError, Unavailable
from cloudless.observe import log as logging_setup

_PROGRAM: Final = "cloudless-agent halt"
_HALT_S_MAX: Final = 300


async def _stop_replicas(config: AgentConfig) -> None:
    """Runs the agent in halting mode to stop all replicas, or raises an error on a timeout."""
    try:
        await asyncio.wait_for(Agent(config, halting=True).run(), _HALT_S_MAX)
    except TimeoutError:
        raise Unavailable(
            f"the replicas have not stopped within {_HALT_S_MAX} s, or their runtime does not respond",
            reason="ReplicasRunning",
        ) from None


def _stop_helpers(config: AgentConfig) -> None:
    """Stops the stand-in and the ingress proxy, and removes the gateway's tunnel."""
    stand_in.remove(config.data_dir)
    proxy.stop(config.data_dir / INGRESS_DIRECTORY)
    if os.geteuid() == 0:
        with contextlib.suppress(OSError):  # a kernel without nftables has had no gateway
            tunnel.remove(config.runtime.bridge)


def main() -> int:
    try:
        config = load(AgentConfig, _PROGRAM, sys.argv[1:], os.environ)
        logging_setup.configure(config.log, "agent")
        with agent_main.lock_data_directory(config):
            rootless = mode.is_chosen(config)
            if rootless:
                config = mode.enter(config, mode.launch(config))
            asyncio.run(_stop_replicas(config))
            contribution.note_all_stopped(config.data_dir)
            _stop_helpers(config)
            if rootless:
                Namespaces(config.data_dir).stop()
    except CloudlessError as error:
        sys.stderr.write(f"{_PROGRAM}: {error}\n")
        return agent_main.exit_code(error)
    return 0


if __name__ == "__main__":
    sys.exit(main())
