"""Loads the node's credentials from the data directory, or enrolls with a join token."""

import asyncio
import json
import re
import socket
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Final

import structlog

from cloudless.agent.paths import JOINED_FILE, JOINED_WITH
from cloudless.agent.rootless import host as host_network
from cloudless.agent.state.journal import FACTS
from cloudless.aio.backoff import Backoff
from cloudless.aio.clock import Clock
from cloudless.config import AgentConfig
from cloudless.core.syntax.labels import is_dns_label
from cloudless.errors import (
    CloudlessError,
    DeadlineExceeded,
    FailedPrecondition,
    InvalidArgument,
    NotFound,
    Unavailable,
)
from cloudless.host.files import make_private_directory, write_private
from cloudless.identity import credentials as stored
from cloudless.identity.credentials import Credentials

log = structlog.get_logger(__name__)

ADDRESSES_FILE: Final = "coordinators.json"
ENTRANCES_FILE: Final = "entrances.json"
_KEY_FILE: Final = "node.key"


def identity_directory(config: AgentConfig) -> Path:
    return config.data_dir / "identity"


def node_name(config: AgentConfig) -> str:
    """Returns the configured name, or the host name as a DNS label. Raises InvalidArgument with reason `BadSetting`."""
    name = config.node_name or re.sub(r"[^a-z0-9-]+", "-", socket.gethostname().split(".")[0].lower()).strip("-")
    if not is_dns_label(name):
        raise InvalidArgument(
            f"{name!r} is not a valid node name",
            reason="BadSetting",
            remedy="set node_name to at most 63 lower-case letters, digits and dashes",
        )
    return name


async def obtain(
    config: AgentConfig, clock: Clock, *, jitter: Callable[[], float]
) -> tuple[Credentials, tuple[str, ...]]:
    """Returns the node's credentials and the addresses that came with them. Enrolls with the join token if none are
    stored.

    A node with credentials but no known address enrolls again if it has a token. For the same key, the coordinator
    repeats its answer without using up the token. Retries while no coordinator answers. Raises TokenRefused and
    Unauthenticated with the coordinator's reason, FailedPrecondition (`NotEnrolled`) if there is no token either,
    InvalidArgument and Corrupt.
    """
    directory = identity_directory(config)
    try:
        known = stored.load(directory)
    except NotFound:
        if not has_token(config):
            missing = "" if config.join_token_file == Path() else f", and there is no file {config.join_token_file}"
            raise FailedPrecondition(
                f"this node is not enrolled{missing}",
                reason="NotEnrolled",
                remedy="create a token with `cloudlessctl node token create` and set join_token_file",
            ) from None
        config.data_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_private(config.data_dir / JOINED_FILE, JOINED_WITH)
        return await _enroll(config, jitter=jitter)
    if config.node_name and config.node_name != known.spiffe_id.name:
        raise InvalidArgument(
            f"{config.data_dir} belongs to node {known.spiffe_id.name}, not to {config.node_name}",
            reason="OtherNode",
            remedy="use another data_dir, or the old name",
        )
    if clock.now_ms() >= known.expires_at_ms and has_token(config):
        # The certificate expired while the node was offline. The token may be the old one, in which case nothing
        # changes. Do not wait for a coordinator either: `renewal.Readmission` keeps retrying.
        try:
            return await _enroll(config, jitter=jitter, patient=False, known=known)
        except CloudlessError as error:
            log_not_renewed(error)
    learnt = load_addresses(directory)
    if not learnt and not config.coordinators and not (config.data_dir / "journal" / FACTS).exists():
        if not has_token(config):
            log.error("coordinators.unknown", remedy="set coordinators to a coordinator's address")
            return known, ()
        try:
            return await _enroll(config, jitter=jitter)
        except CloudlessError as error:
            log.error("enrollment.not_repeated", reason=error.reason, cause=error.message, remedy="set coordinators")
    return known, learnt


def load_addresses(directory: Path, name: str = ADDRESSES_FILE) -> tuple[str, ...]:
    """Reads the addresses that came with the credentials; none if the file is gone or damaged."""
    path = directory / name
    try:
        addresses = json.loads(path.read_bytes())
        if not isinstance(addresses, list) or not all(isinstance(address, str) for address in addresses):
            raise ValueError("not a list of addresses")
    except FileNotFoundError:
        return ()
    except (ValueError, RecursionError) as error:
        log.warning("coordinators.unreadable", file=str(path), cause=str(error))
        return ()
    return tuple(addresses)


def has_token(config: AgentConfig) -> bool:
    """Returns whether the join token file exists."""
    return config.join_token_file != Path() and config.join_token_file.exists()


def log_not_renewed(error: CloudlessError) -> None:
    """Logs that the join token did not readmit a device with an expired certificate."""
    log.warning("enrollment.not_renewed", reason=error.reason, cause=error.message, remedy=error.remedy or None)


def read_token(config: AgentConfig) -> str:
    """Reads the join token. Raises InvalidArgument (BadSetting) if the file cannot be read."""
    try:
        return config.join_token_file.read_text().strip()
    except OSError as error:
        raise InvalidArgument(
            f"cannot read the join token in {config.join_token_file}: {error.strerror}", reason="BadSetting"
        ) from None


async def _enroll(
    config: AgentConfig, *, jitter: Callable[[], float], patient: bool = True, known: Credentials | None = None
) -> tuple[Credentials, tuple[str, ...]]:
    """Enrolls with the join token, then saves and returns the credentials and addresses. `patient`: retry while no
    coordinator answers, instead of raising. `known`: the expired credentials, whose trust bundle identifies the
    journal."""
    # Imported late: these are large, and needed only for enrollment.
    from cloudless.identity.enrollment import enroll
    from cloudless.identity.keys import ensure_private_key
    from cloudless.identity.tokens import peek

    token = read_token(config)
    host_network.reach(peek(token).endpoints)
    name = node_name(config)
    directory = identity_directory(config)
    make_private_directory(directory)
    # Saved before the call, so that a lost answer can be repeated for the same key.
    key = ensure_private_key(directory / _KEY_FILE)
    backoff = Backoff(first_s=0.5, max_s=30.0)
    while True:
        try:
            done = await enroll(token, name, key=key)
        except (Unavailable, DeadlineExceeded) as error:
            if not patient:
                raise
            delay_s = backoff.fail()
            log.warning("enrollment.failed", reason=error.reason, cause=error.message, retry_in_ms=int(delay_s * 1000))
            await asyncio.sleep(delay_s * (0.5 + 0.5 * jitter()))
            continue
        except CloudlessError as error:
            log.error("enrollment.refused", reason=error.reason, cause=error.message)
            raise
        # Saved first: credentials without an address would leave the node with a spent token and no way to connect.
        write_private(directory / ADDRESSES_FILE, json.dumps(done.coordinators).encode())
        write_private(directory / ENTRANCES_FILE, json.dumps(done.entrances).encode())
        credentials = done.credentials
        if known is not None and _is_same_fabric(known, credentials):
            credentials = replace(credentials, former_bundles=known.trusting(credentials.bundle_pem).former_bundles)
        credentials.save(directory)
        log.info("enrollment.done", node=name, expires_at_ms=done.credentials.expires_at_ms)
        return credentials, done.coordinators


def _is_same_fabric(known: Credentials, fresh: Credentials) -> bool:
    """Returns whether the new chain leads to a root that was trusted before, as it does after a CA rotation."""
    from cryptography import x509

    from cloudless.identity.certificates import is_issued_by

    roots = x509.load_pem_x509_certificates(known.bundle_pem)
    return any(is_issued_by(cert, root) for cert in x509.load_pem_x509_certificates(fresh.chain_pem) for root in roots)
