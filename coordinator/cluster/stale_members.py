"""Probes the last known addresses of the fabric's coordinators, to find any that still run.

Otherwise a restore could create two fabrics with one identity, and nodes would follow whichever they reach.
"""

from __future__ import annotations

import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Final

import structlog

from cloudless.backups.file_format import FORCE_FILE
from cloudless.coordinator.core.state import State
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.identity.csr import read_certificate
from cloudless.identity.enrollment import split_address
from cloudless.identity.spiffe import server_name
from cloudless.identity.tls import NO_CHECK_TIME

_ANSWER_S: Final = 3.0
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
    """The id of this CA's coordinator at host:port; "" if there is none. Blocks."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    # in TLS 1.3, the handshake completes here before the server checks for a client certificate
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.load_verify_locations(root)
    context.verify_flags |= NO_CHECK_TIME  # clocks may be wrong after a power failure
    context.set_alpn_protocols(["h2"])
    try:
        with (
            socket.create_connection(split_address(address), timeout=_ANSWER_S) as plain,
            context.wrap_socket(plain, server_hostname=server_name(trust_domain)) as connection,
        ):
            shown = ssl.DER_cert_to_PEM_cert(connection.getpeercert(binary_form=True) or b"")
        return read_certificate(shown.encode()).spiffe_id.name
    except (OSError, CloudlessError):
        return ""
