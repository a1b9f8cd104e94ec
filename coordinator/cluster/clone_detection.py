"""Detects a data directory that was cloned from a running coordinator or reverted to an outdated copy.

A machine that was cloned or reverted to a snapshot has a member's id, but not the votes and entries that the member has
acknowledged since. Two processes with one id count as one voter, and an outdated log lacks entries that the other
members count on. Either can lose acknowledged writes.
"""

import asyncio
import contextlib
import json
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any, Final

import grpc.aio

from cloudless.api.v1 import control_pb2, control_pb2_grpc
from cloudless.config import CoordinatorConfig
from cloudless.coordinator.cluster import join
from cloudless.coordinator.cluster.stale_members import who_listens
from cloudless.errors import Corrupt, FailedPrecondition
from cloudless.host.files import write_private
from cloudless.identity.certificates import load_certificate, trust_domain_of
from cloudless.identity.channel import open_channel
from cloudless.identity.credentials import Credentials

_ADDRESSES_FILE: Final = "addresses.json"
_ANSWER_S: Final = 3.0
_PATIENCE_S: Final = 5.0


def remember_own(config: CoordinatorConfig, addresses: Sequence[str]) -> None:
    """Stores this coordinator's mTLS addresses (host:port) for the next start. Blocks. Raises OSError."""
    path = _path(config)
    wanted = json.dumps(list(addresses)).encode()
    if not path.exists() or path.read_bytes() != wanted:
        write_private(path, wanted)


async def refuse_second(config: CoordinatorConfig) -> None:
    """Probes this coordinator's last addresses. Call it before binding, so that any response comes from another
    process.

    Raises FailedPrecondition (CoordinatorIdInUse) if that process has this coordinator's id; Corrupt (CaDamaged).
    """
    with contextlib.suppress(TimeoutError):  # DNS may not work yet after a power failure
        async with asyncio.timeout(_PATIENCE_S):
            await asyncio.to_thread(_look_for_second, config)


def _look_for_second(config: CoordinatorConfig) -> None:
    """Raises FailedPrecondition if a process at one of this coordinator's last addresses has its id."""
    root = config.data_dir / join.AUTHORITY / "root.pem"
    try:
        addresses = [str(address) for address in json.loads(_path(config).read_bytes())]
        trust_domain = trust_domain_of(load_certificate(root))
    except OSError, ValueError, TypeError:
        return
    for address in addresses:
        if who_listens(root, trust_domain, address) == config.id:
            raise FailedPrecondition(
                f"coordinator {config.id} is already running at {address}: "
                f"{config.data_dir} is a copy of its data directory",
                reason="CoordinatorIdInUse",
                remedy="to move it here, first stop it there permanently; to add a coordinator, empty this "
                "directory and use a token from `cloudlessctl cluster add`",
            )


async def refuse_older(others: Iterable[str], credentials: Credentials, own_id: str, status: Callable[[], Any]) -> None:
    """Checks a member that knows a leader but does not catch up. `others`: host:port. `status` returns the engine's
    current status. Raises Corrupt (LogOutdated) if this member has acknowledged more entries than its log holds."""
    for address in others:
        async with open_channel(address, credentials) as channel:
            stub: Any = control_pb2_grpc.ClusterServiceStub(channel)  # type: ignore[no-untyped-call]
            try:
                answer = await stub.GetStatus(control_pb2.GetStatusRequest(), timeout=_ANSWER_S)
            except grpc.aio.AioRpcError:
                continue
        promised = max((view.match_index for view in answer.coordinators if view.coordinator.id == own_id), default=0)
        own = status()
        # Only within one term: a new leader may have truncated uncommitted entries.
        if answer.role == "leader" and answer.term == own.term and promised > own.last_index:
            raise Corrupt(
                f"the log of coordinator {own_id} ends at entry {own.last_index}, but it had acknowledged entries up "
                f"to {promised}: the data directory is an older copy",
                reason="LogOutdated",
                remedy=f"remove it with `cloudlessctl cluster remove {own_id}`, empty the data directory, and add it "
                "under a new id with `cloudlessctl cluster add`",
            )


def _path(config: CoordinatorConfig) -> Path:
    return join.directory(config) / _ADDRESSES_FILE
