"""Follows the host's own networks, so that the fabric never takes their addresses, and reports what that costs."""

import asyncio
import contextlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from ipaddress import IPv4Network
from typing import Final

import structlog

from cloudless.agent.network import survey
from cloudless.agent.network.catalogue import CatalogueCache
from cloudless.agent.network.kernel.netlink import watch_routes
from cloudless.agent.overlay.membership import Membership
from cloudless.core.model import Feature
from cloudless.core.overlay.host_networks import FEATURE, HostNetworks

log = structlog.get_logger(__name__)

_POLL_INTERVAL_S: Final = 60.0  # name servers and neighbours change without an event
_SETTLE_DELAY_S: Final = 0.2
_NAMED_MAX: Final = 3


class Overlaps:
    """Watches for overlaps between the host's networks and the fabric's. Event loop only. `coordinators` returns their
    host:port."""

    def __init__(
        self,
        membership: Membership,
        catalogue: CatalogueCache,
        *,
        bridge: str,
        coordinators: Callable[[], Sequence[str]] = tuple,
    ) -> None:
        self.coordinators = coordinators
        self._membership, self._subnets = membership, membership.subnets
        self._catalogue = catalogue
        self._bridge = bridge

    def refresh(self) -> None:
        """Surveys the host's networks, and keeps the fabric clear of them. It blocks briefly; call it before the bridge
        gets an address."""
        self._membership.keep_clear_of(self._survey(self._servers()))

    async def run(self, changed: Callable[[], None]) -> None:
        """Follows the host's networks, and calls `changed` when `features` changes. Runs until cancelled."""
        event, reported = watch_routes(), list[Feature]()
        self._subnets.watch(event.set)
        self._membership.watch(event.set)
        while True:
            event.clear()
            self._membership.keep_clear_of(await asyncio.to_thread(self._survey, self._servers()))
            if (found := self.features) != reported:
                reported = found
                for feature in found:
                    log.warning("network.overlap", cause=feature.detail)
                changed()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_POLL_INTERVAL_S):
                    await event.wait()
            await asyncio.sleep(_SETTLE_DELAY_S)

    @property
    def features(self) -> list[Feature]:
        """Returns one unavailable feature that describes the address overlaps, or [] without any."""
        found = "; ".join(self._consequences())
        return [Feature(FEATURE, False, found)] if found else []

    def _consequences(self) -> Iterator[str]:
        """Yields a message for each loss of connectivity that overlapping networks cause."""
        subnets, host = self._subnets, self._subnets.host
        services = [IPv4Network(self._catalogue.network)] if self._catalogue.network else []
        if subnets.refused and not subnets.own:
            yield f"no container can start, because the host needs {_listed(subnets.refused)} (network.replicas)"
        elif subnets.configured and IPv4Network(subnets.configured) in subnets.refused:
            yield f"runtime.subnet {subnets.configured} is not used, because the host needs it"
        if lost := host.spared(*subnets.own):
            yield f"the host cannot reach its {_listed(lost)} while replicas use it (restart them, or runtime.subnet)"
        if peers := self._membership.conflicts:
            yield f"the replicas on {_listed(sorted(peers))} are unreachable from here (runtime.subnet of that node)"
        if kept := host.spared(*services):
            yield f"the host reaches no virtual IP in {_listed(kept)}, and replicas no host there (network.services)"
        if wide := host.covering(*subnets.fabric, *services):
            yield f"hosts of {_listed(wide)} at the fabric's addresses are hidden (network.replicas, network.services)"

    def _servers(self) -> list[str]:
        """Returns the name servers and coordinators that the host must reach, without those inside the fabric."""
        services = [dns for dns in self._catalogue.services.values() if any(port.port == 53 for port in dns.ports)]
        inside = {dns.virtual_ip for dns in services} | {at.address for dns in services for at in dns.endpoints}
        coordinators = (address.rpartition(":")[0] for address in self.coordinators())
        return [
            *(host for host in survey.name_servers() if host not in inside),
            *(host for host in coordinators if not self._membership.is_bridge(host)),
        ]

    def _survey(self, servers: Sequence[str]) -> HostNetworks:
        """Returns the host's networks, or the last known ones if reading them fails."""
        try:
            return survey.survey(self._bridge, servers)
        except OSError as error:
            log.warning("network.host_not_surveyed", cause=str(error))
            return self._subnets.host


def _listed(items: Iterable[object]) -> str:
    """Joins the first few items with commas, followed by the number of the others."""
    names = [str(item) for item in items]
    more = f" and {len(names) - _NAMED_MAX} more" if len(names) > _NAMED_MAX else ""
    return ", ".join(names[:_NAMED_MAX]) + more
