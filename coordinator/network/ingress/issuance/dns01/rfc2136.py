"""Dynamic updates (RFC 2136), signed with TSIG. Lexicon's own provider takes no port, and ignores a refusal."""

import socket
from typing import Final

import dns.query
import dns.rcode
import dns.tsig
import dns.update

from cloudless.config.acme import dns_address
from cloudless.coordinator.network.ingress.issuance.dns01.change import Change

_TIMEOUT_S: Final = 30
_REQUIRED: Final = ("server", "tsig_key", "tsig_secret")


def apply(change: Change, zone: str) -> None:
    """Blocks. Raises ValueError, OSError and dnspython's errors."""
    options = change.options
    change.check_options((*_REQUIRED, "tsig_algorithm"))
    if missing := [name for name in _REQUIRED if not options.get(name)]:
        raise ValueError(f"the secret lacks {', '.join(missing)}")
    key = dns.tsig.Key(options["tsig_key"], options["tsig_secret"], options.get("tsig_algorithm", "hmac-sha256"))
    update = dns.update.UpdateMessage(zone, keyring=key)
    if change.add:
        update.add(f"{change.name}.", int(options.get("ttl", 60)), "TXT", change.value)
    else:
        update.delete(f"{change.name}.", "TXT", change.value)
    with socket.create_connection(dns_address(options["server"]), _TIMEOUT_S) as connection:
        connection.setblocking(False)
        answer = dns.query.tcp(update, connection.getpeername()[0], _TIMEOUT_S, sock=connection)
    if answer.rcode() != dns.rcode.NOERROR:
        raise ValueError(f"the server answered {dns.rcode.to_text(answer.rcode())} for the zone {zone}")
