"""Routes a replica's connections for a Compose service's `ipv4_address` to that service's virtual IP.

The translation is in the client's own network namespace. Projects can therefore use the same addresses, and the host
sees an ordinary connection to a service, to which isolation, policies and egress rules apply.
"""

import asyncio
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Final

import structlog

from cloudless.agent.network import namespaces
from cloudless.agent.network.kernel import conntrack, netfilter, nft
from cloudless.aio.waiting import run_to_completion
from cloudless.errors import CloudlessError

log = structlog.get_logger(__name__)

type Redirects = Mapping[str, str]  # the destination of each address; empty: none at present

_TABLE: Final = "ip cloudless_addresses"


class StaticAddresses:
    """Keeps the address redirects in each replica's network namespace. Event loop only, and one `write` at a time."""

    def __init__(self) -> None:
        self._written: dict[str, Redirects | None] = {}  # by replica; None or missing: the kernel's state is unknown

    def forget(self, replica_id: str) -> None:
        """Marks a replica's redirects as unknown. Call it when its network namespace is removed or created."""
        self._written.pop(replica_id, None)

    async def write(self, networks: Mapping[str, Path], wanted: Mapping[str, Redirects]) -> None:
        """Writes the changed redirects into the replicas' network namespaces; both mappings are by replica. The next
        call retries a failure. It is not raised, because a replica with NET_ADMIN can cause it, and must not block the
        others."""
        due = [id_ for id_ in networks if self._written.get(id_) != wanted.get(id_, {})]
        self._written |= dict.fromkeys(due)
        for replica_id in due:
            path, redirects = networks[replica_id], wanted.get(replica_id, {})
            try:
                await run_to_completion(asyncio.to_thread(namespaces.inside, path, partial(_replace, redirects)))
            except (OSError, CloudlessError) as error:
                if namespaces.exists(path):  # otherwise it is being removed, or did not survive a reboot
                    log.warning("network.addresses_not_redirected", replica=replica_id, cause=str(error))
                    continue
            if replica_id in self._written:  # not forgotten meanwhile
                self._written[replica_id] = redirects


def _replace(redirects: Redirects) -> None:
    """Replaces the redirect table of the current network namespace, and deletes stale UDP flows."""
    if not redirects:
        if _TABLE in netfilter.tables():
            nft.run(f"delete table {_TABLE}\n")
        return
    nft.run(_ruleset(redirects))

    def is_stale(flow: conntrack.Flow) -> bool:
        """Returns whether a flow to a static address is answered from other than its current target."""
        answering = str(flow.answered_from)
        return redirects.get(str(flow.sent_to[0]), answering) != answering

    conntrack.forget_datagrams(is_stale)


def _ruleset(redirects: Redirects) -> str:
    """Returns the nft script for the redirects. Without a destination, packets are dropped: a retry can succeed, and
    none reaches a machine with that address. The chain `routed` serves the clients of a replica that is a VPN
    server."""
    rules = "; ".join(f"ip daddr {address} {f'dnat to {to}' if to else 'drop'}" for address, to in redirects.items())
    return f"""add table {_TABLE}
flush table {_TABLE}
table {_TABLE} {{
  chain addresses {{
    {rules}
  }}
  chain own {{
    type nat hook output priority -100;
    jump addresses
  }}
  chain routed {{
    type nat hook prerouting priority dstnat;
    iifname != "eth0" fib daddr type != local jump addresses
  }}
}}
"""
