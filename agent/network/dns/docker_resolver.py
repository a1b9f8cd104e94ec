"""Makes the node's resolver answer at Docker's DNS address, which nginx and HAProxy configurations hard-code.

The translation is in the replica's own network namespace, so a program there can still listen on port 53.
"""

from ipaddress import IPv4Address
from pathlib import Path
from typing import Final

from cloudless.agent.network import namespaces
from cloudless.agent.network.kernel import nft
from cloudless.core.rules.host_name import DOCKER_RESOLVER

_TABLE: Final = "ip cloudless_resolver"


def redirect(namespace: Path, link: str, resolver: IPv4Address) -> None:
    """Redirects queries for Docker's DNS address to `resolver` in a network namespace. It is idempotent, and blocks for
    about 10 ms. Raises OSError, and the errors of `nft.run`."""
    script = f"""add table {_TABLE}
delete table {_TABLE}
table {_TABLE} {{
  chain guard {{
    type filter hook prerouting priority raw;
    iifname "{link}" ip daddr 127.0.0.0/8 drop
  }}
  chain queries {{
    type nat hook output priority -100;
    ip daddr {DOCKER_RESOLVER} meta l4proto {{ tcp, udp }} th dport 53 dnat to {resolver}
  }}
  chain leaving {{
    type nat hook postrouting priority srcnat;
    oifname "{link}" ip saddr 127.0.0.0/8 masquerade
  }}
}}
"""

    def write() -> None:
        """Loads the nftables redirect, and enables `route_localnet` on the link."""
        nft.run(script)
        Path(f"/proc/sys/net/ipv4/conf/{link}/route_localnet").write_text("1")

    namespaces.inside(namespace, write)
