"""Maps engine names to functions that open each engine with its dependencies. Only `assembly` uses it."""

import functools
import secrets
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Final

from cloudless.aio.clock import Clock
from cloudless.config import CoordinatorConfig
from cloudless.coordinator.bootstrap import Identity
from cloudless.coordinator.cluster import join
from cloudless.coordinator.cluster.rejected_peers import MemberRefusals
from cloudless.coordinator.engine.interface import OpenEngine
from cloudless.coordinator.engine.single import open_single
from cloudless.coordinator.etcd import metrics as _metrics  # noqa: F401 (an alert asks for them, whatever the engine)
from cloudless.coordinator.rpc.connections import addresses
from cloudless.coordinator.wal.machine import FabricMachine


@dataclass(frozen=True, slots=True)
class EngineInputs:
    """Holds an engine's dependencies. With `begin`, an empty store bootstraps a new cluster instead of joining one."""

    config: CoordinatorConfig
    identity: Identity
    clock: Clock
    refusals: MemberRefusals
    begin: bool


async def _nothing() -> None:
    return None


@dataclass(frozen=True, slots=True)
class PreparedEngine:
    """Holds an engine that is ready to be opened.

    `listening` is the bound address of the member listener and `advertised` is the host:port given to peers; both are
    empty without a listener. `cluster_id` returns "" until the engine knows its cluster. `close` is idempotent, and
    releases the resources if `open` failed or was not called.
    """

    open: OpenEngine
    listening: str = ""
    advertised: str = ""
    cluster_id: Callable[[], str] = lambda: ""
    readdress: Callable[[str, str], None] = lambda member, address: None  # once opened: a member has a new address
    close: Callable[[], Awaitable[None]] = _nothing


async def _single(wiring: EngineInputs) -> PreparedEngine:
    return PreparedEngine(open_single)


async def _etcd(wiring: EngineInputs) -> PreparedEngine:
    """Returns an engine opener for etcd that is bound to this fabric's identity, without connecting."""
    from cloudless.coordinator.etcd.consistency_check import FabricIdentity
    from cloudless.coordinator.etcd.engine import open_etcd

    authority = wiring.identity.authority
    fabric = FabricIdentity(
        name=f"{authority.trust_domain} {authority.first_root_sha256}",
        machine=FabricMachine(authority.trust_domain, member=wiring.config.id),
        begun=not wiring.begin or join.log_begun(wiring.config),
    )
    return PreparedEngine(functools.partial(open_etcd, fabric=fabric))


async def _raft(wiring: EngineInputs) -> PreparedEngine:
    """Creates the members' TLS transport, and returns the Raft engine's opener with its addresses."""
    from cloudless.coordinator.raft.engine import RaftEngine, open_raft
    from cloudless.coordinator.raft.network.transport import TlsTransport
    from cloudless.coordinator.raft.options import RaftOptions

    config, opened = wiring.config, list[RaftEngine]()

    def cluster_id() -> str:
        return opened[0].cluster_id if opened else ""

    transport = TlsTransport(
        config.id,
        listen=config.listen.member,
        identity=wiring.identity.certificate,
        trust_domain=wiring.identity.authority.trust_domain,
        cluster_id=cluster_id,
        clock=wiring.clock,
        successor=lambda: opened[0].state.configuration.successor if opened else "",
        on_refused=lambda refusal: wiring.refusals.refused(
            peer=refusal.peer, who=refusal.certificate or refusal.claimed, reason=refusal.reason, detail=refusal.detail
        ),
    )
    given = (config.listen.advertise_member,) if config.listen.advertise_member else ()
    (advertised,) = addresses.advertised(given, transport.address)
    options = RaftOptions(
        address=advertised, bootstrap=wiring.begin, cluster_id=secrets.token_hex(8) if wiring.begin else ""
    )

    return PreparedEngine(
        functools.partial(open_raft, transport=transport, options=options, on_recovered=opened.append),
        listening=transport.address,
        advertised=advertised,
        cluster_id=cluster_id,
        readdress=lambda member, address: opened[0].readdress(member, address),
        close=transport.close,
    )


ENGINES: Final[Mapping[str, Callable[[EngineInputs], Awaitable[PreparedEngine]]]] = {
    "single": _single,
    "raft": _raft,
    "etcd": _etcd,
}


async def prepare(wiring: EngineInputs) -> PreparedEngine:
    """Prepares the configured engine and binds its listener. Raises FailedPrecondition (PortInUse), InvalidArgument
    (BadSetting)."""
    return await ENGINES[wiring.config.store.engine](wiring)
