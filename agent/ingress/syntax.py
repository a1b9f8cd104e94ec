"""Writes users' text, networks and regular expressions in HAProxy's syntax. Pure."""

from collections.abc import Iterable, Iterator
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import Final

from cloudless.resources.ingress.patterns import Pattern

_NETWORKS_PER_LINE: Final = 32


def word(text: str) -> str:
    """Quotes any text as one word of HAProxy's configuration, by escaping every byte."""
    return "".join(f"\\x{byte:02x}" for byte in text.encode())


def literal(text: str) -> str:
    """Quotes a text like `word`, for a place where HAProxy expects a format string."""
    return word(text.replace("%", "%%")) or "%[str()]"


def text_acl(name: str, sample: str, texts: Iterable[str]) -> Iterator[str]:
    """Yields one ACL line per text that matches the sample exactly, by zero length for an empty one."""
    for text in texts:
        yield f"acl {name} {sample} -m {f'str -- {word(text)}' if text else 'len 0'}"


def network_acl(name: str, sample: str, networks: Iterable[str | IPv4Network | IPv6Network]) -> Iterator[str]:
    """Yields the ACL lines that match `sample`, an address as text, against the networks. HAProxy would convert between
    the families, so that ::1 and 6to4 addresses match IPv4 networks; each line therefore spoils the text of the other
    family."""
    parsed = [ip_network(network, strict=False) for network in networks]
    for version, spoiler in ((4, "field(1,:)"), (6, r"regsub(^\\d+\\.,x)")):
        texts = [str(network) for network in parsed if network.version == version]
        for at in range(0, len(texts), _NETWORKS_PER_LINE):
            yield f"acl {name} {sample},{spoiler} -m ip {' '.join(texts[at : at + _NETWORKS_PER_LINE])}"


def matches(sample: str, pattern: Pattern) -> str:
    """Returns an inline HAProxy condition that searches the sample for the pattern."""
    return f"{{ {sample} -m reg {word(pattern.search)} }}"


def refuse_undecidable(sample: str, pattern: Pattern, condition: str = "") -> str:
    """Returns the rule that denies a request whose regex search was given up. That must not count as a mismatch: the
    match might have led to a protection."""
    given_up = f"{{ {sample} -m found }} !{{ {sample} -m reg {word(pattern.decidable)} }}"
    return f"http-request deny deny_status 400 if {condition} {given_up}"


def substituted(sample: str, regex: str, replacement: str) -> str:
    """Returns a `set-var` expression that replaces a regex in the sample. Neither text may have a single quote."""
    return word(f"{sample},regsub('{regex}','{replacement}')")
