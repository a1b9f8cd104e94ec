"""Writes the rules that find the client's address and scheme, and the headers that pass them on. Pure.

After these rules, `src` and `txn.client` are the client, and `txn.scheme` is its scheme, also behind a trusted proxy.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from cloudless.agent.ingress.syntax import network_acl, substituted

HOST: Final = r"^([[:alnum:]_-][[:alnum:]._-]{0,253}|\[[[:xdigit:]:.]{2,45}\])(:[0-9]{0,5})?$"
_IS_IPV6: Final = "{ var(txn.client) -m sub : }"
_HOPS_MAX: Final = 5
_CLAIMED: Final = "{ var(txn.peer) -m found }"


def peer(version: tuple[int, int, int]) -> Iterator[str]:
    """Yields the rules that store the address of the connection's peer."""
    yield "tcp-request session set-var(sess.peer) src,lower"  # converted to text once, because that is costly
    if version < (2, 6):  # set-src changes the connection, whose next request would seem to come from the last client
        yield "http-request set-src var(sess.peer)"


def keep_claims() -> Iterator[str]:
    """Saves the headers that `as_edge` removes, for `believe`."""
    present = " || ".join(f"{{ req.fhdr(x-forwarded-{name}) -m found }}" for name in ("for", "proto"))
    yield f"http-request set-var(txn.peer) var(sess.peer) if {present}"
    for name in ("for", "proto", "host", "port", "prefix"):
        yield f"http-request set-var(txn.claimed_{name}) req.fhdr(x-forwarded-{name}) if {_CLAIMED}"
    for line in (-2, -3):  # some proxies add a line instead of extending the list
        joined = f"""\"req.fhdr(x-forwarded-for,{line}),concat(', ',txn.claimed_for)\""""
        yield f"http-request set-var(txn.claimed_for) {joined} if {_CLAIMED}"


def as_edge(scheme: str, port: int) -> Iterator[str]:
    """Yields the rules that set the forwarding headers from the connection. A client's own are removed, also in their
    CGI spelling."""
    yield "http-request set-var(txn.client) var(sess.peer)"
    yield f"http-request set-var(txn.scheme) str({scheme})"
    yield "http-request del-header x-forwarded -m beg"
    yield "http-request del-header x_forwarded -m beg"
    yield "http-request del-header x_real -m beg"
    yield "http-request del-header x-real_ip"
    yield "http-request add-header x-forwarded-for %[var(txn.client)]"
    yield f"http-request add-header x-forwarded-proto {scheme}"
    yield "http-request add-header x-forwarded-host %[req.fhdr(host)]"
    yield f"http-request add-header x-forwarded-port {port}"
    yield from _client_headers(f'host="%[req.fhdr(host)]";proto={scheme}')


def believe(proxies: Sequence[str]) -> Iterator[str]:
    """Replaces what `as_edge` set, if the peer is one of `proxies`."""
    yield from network_acl("proxied", "var(txn.peer)", proxies)
    yield from _client_address(proxies)
    for scheme, spellings, port in (("http", "http ws", 80), ("https", "https wss", 443)):
        claimed = f"""proxied {{ "var(txn.claimed_proto),word(1,', ')" -i -m str {spellings} }}"""
        yield f"http-request set-var(txn.scheme) str({scheme}) if {claimed}"
        yield f"http-request set-header x-forwarded-port {port} if {claimed}"
    yield "http-request set-header x-forwarded-proto %[var(txn.scheme)] if proxied"
    for name, valid, more in (
        ("for", ".", ", %[var(txn.peer)]"),
        ("host", HOST, ""),
        ("port", "^[0-9]{1,5}$", ""),
        ("prefix", "^/", ""),
    ):
        claim = f"var(txn.claimed_{name})"
        yield f"http-request set-header x-forwarded-{name} '%[{claim}]{more}' if proxied {{ {claim} -m reg '{valid}' }}"
    yield from _client_headers('host="%[req.fhdr(x-forwarded-host)]";proto=%[var(txn.scheme)]', "proxied")


def _client_address(proxies: Sequence[str]) -> Iterator[str]:
    """Yields the rules that take the client from X-Forwarded-For: the last entry that is no trusted proxy. It may have
    made up those before."""
    yield from network_acl("trusted_hop", "var(txn.hop)", proxies)
    yield "http-request set-var(txn.hop) var(txn.peer) if proxied"
    for hop in range(1, _HOPS_MAX + 1):
        entry = f"var(txn.claimed_for),word(-{hop},', ')"
        without_port = substituted(entry, r"^(?:\[(.*)\]|([0-9.]+))(?::[0-9]+)?$", r"\1\2")
        yield f'http-request set-var(txn.hop) {without_port} if trusted_hop {{ "{entry}" -m len gt 0 }}'
    yield "http-request set-src ipv4(0.0.0.0) if proxied"  # stays if the entry is not an address
    yield r"http-request set-src 'var(txn.hop),regsub(^::ffff:,,i)' if proxied"
    yield "http-request set-var(txn.client) src,lower if proxied"


def _client_headers(rest: str, condition: str = "") -> Iterator[str]:
    """Yields the rules that set X-Real-IP and Forwarded to the client's address, IPv6 in brackets."""
    only = f" if {condition}" if condition else ""
    yield f"http-request set-header x-real-ip %[var(txn.client)]{only}"
    yield f"http-request set-header forwarded 'for=%[var(txn.client)];{rest}'{only}"
    yield f"""http-request set-header forwarded 'for="[%[var(txn.client)]]";{rest}' if {condition} {_IS_IPV6}"""
