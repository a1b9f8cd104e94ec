"""Probes the last known addresses of the fabric's coordinators, to find any that still run.

Otherwise a restore could create two fabrics with one identity, and nodes would follow whichever they reach.
"""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Final

import structlog

from cloudless.backups.control_plane.file_format import FORCE_FILE
from cloudless.coordinator.core.state import State
from cloudless.discovery.probe import coordinator_at
from cloudless.errors import FailedPrecondition

_ASKED_TOGETHER: Final = 16

log = structlog.get_logger(__name__)


def refuse_running(state: State, data_dir: Path, *, root: Path, instead: str = "") -> None:
    """Probes the addresses of each coordinator in `state`. `root` is their CA's certificate. Blocks, for seconds if
    they are gone. Raises FailedPrecondition (OldCoordinatorsRun) if one responds, unless the file `restore.force`
    exists in `data_dir`. `instead`: an alternative to add to the remedy."""
    records = [record for _, record in sorted(state.coordinators.items()) if not record.removed]
    addresses = [address for record in records for address in record.api_addresses]
    with ThreadPoolExecutor(_ASKED_TOGETHER) as pool:
        answers = pool.map(partial(who_listens, root, state.trust_domain), addresses)
        running = [f"{name} at {address}" for name, address in zip(answers, addresses, strict=True) if name]
    if not running:
        return
    force = data_dir / FORCE_FILE
    if force.exists():
        log.warning("restore.old_coordinators_run", coordinators=running)
        return
    raise FailedPrecondition(
        f"old coordinators of this fabric are still running: {', '.join(running)}",
        reason="OldCoordinatorsRun",
        remedy="stop them permanently (sudo systemctl disable --now cloudless-coordinator), then restart; if that "
        f"is impossible, create the file {force}" + (f"; {instead}" if instead else ""),
    )


def who_listens(root: Path, trust_domain: str, address: str) -> str:
    """Returns the id of this CA's coordinator at host:port, or "" if there is none. Blocks."""
    return asyncio.run(coordinator_at(address, roots_pem=root.read_bytes(), trust_domain=trust_domain))
