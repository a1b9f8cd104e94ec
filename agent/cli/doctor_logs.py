"""Implements the check of `cloudless-agent doctor` that sends an empty batch to Loki and to the OTLP collector."""

import asyncio
import contextlib
from collections.abc import Iterator
from typing import Final

from cloudless.agent.logs.push import Pusher, pushers
from cloudless.config import AgentConfig
from cloudless.errors import CloudlessError, InvalidArgument
from cloudless.findings import OK, PROBLEM, Diagnosis

_CHECK: Final = "log push"
_TIMEOUT_S: Final = 10.0


def log_push_findings(config: AgentConfig) -> Iterator[Diagnosis]:
    """Sends an empty batch to each configured log server, and yields a diagnosis for each."""
    return (asyncio.run(_try_push(pusher)) for pusher in pushers(config.log_shipping, config.node_name))


async def _try_push(pusher: Pusher) -> Diagnosis:
    """Sends an empty batch, closes the pusher, and returns whether it is reachable as a diagnosis."""
    try:
        with contextlib.suppress(InvalidArgument):  # some servers refuse a batch without lines
            await pusher.send([], timeout_s=_TIMEOUT_S)
    except CloudlessError as error:
        return Diagnosis(PROBLEM, _CHECK, error.message, error.remedy)
    finally:
        await pusher.close()
    return Diagnosis(OK, _CHECK, f"{pusher.url} is reachable")
