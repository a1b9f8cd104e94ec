"""Counts the egress denials of replicas, and reports each denied destination once."""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Mapping
from typing import Final

import structlog
from prometheus_client import Counter

from cloudless.agent.network import egress
from cloudless.agent.network.egress import Denial
from cloudless.agent.network.isolation import Isolation
from cloudless.api.v1.session_pb2 import EgressDenial
from cloudless.core.overlay.subnets import endpoint

log = structlog.get_logger(__name__)
DENIED = Counter("cloudless_egress_denied_total", "Replica packets denied by their workload's egress rules.")

_EVERY_S: Final = 10.0
_NAMED_MAX: Final = 5  # per replica and check, so that a network scan does not flood the log


async def watch(isolation: Isolation, tell: Callable[[EgressDenial], None]) -> None:
    """Counts and logs new egress denials until cancelled. `tell` reports one to the coordinators, best effort."""
    known: Mapping[Denial, int] = {}
    while True:
        await asyncio.sleep(_EVERY_S)
        replicas = isolation.held()
        if not replicas:
            continue
        try:
            found = await asyncio.to_thread(egress.denied, isolation.bridge, isolation.families)
        except OSError as error:
            log.warning("isolation.egress_denials_unknown", cause=str(error))
            continue
        DENIED.inc(more(known, found))
        for address, places in fresh(known, found).items():
            replica, named = replicas.get(address, address), places[:_NAMED_MAX]
            others = len(places) - len(named)
            remedy = "allow it in spec.egress of the workload"
            log.warning("isolation.egress_denied", replica=replica, to=named, others=others, remedy=remedy)
            tell(EgressDenial(replica_id=replica, to=named, others=others))
        known = found


def more(known: Mapping[Denial, int], found: Mapping[Denial, int]) -> int:
    """Returns the number of packets denied between two readings."""
    grown = ((times, known.get(denial, 0)) for denial, times in found.items())
    return sum(times - before if times >= before else times for times, before in grown)  # a lower count means a reset


def fresh(known: Mapping[Denial, int], found: Mapping[Denial, int]) -> Mapping[str, list[str]]:
    """Returns the newly denied destinations, by source address."""
    places: defaultdict[str, list[str]] = defaultdict(list)
    for source, target, protocol, port in sorted(found.keys() - known.keys()):
        places[source].append(f"{endpoint(target, port)}/{protocol}")
    return places
