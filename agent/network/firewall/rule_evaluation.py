"""Evaluates another firewall's rules for the first packet of a connection, without sending one. Pure.

Only the matches that firewalls commonly use are understood. A rule with any other match is skipped, and the result is
marked uncertain if that rule could have let the packet pass.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from ipaddress import ip_address, ip_network
from typing import Final

ACCEPT, DROP, RETURN, JUMP, GOTO = "accept", "drop", "return", "jump", "goto"
UNKNOWN: Final = "?"  # the field of a match that is not understood
_STEPS_MAX: Final = 200_000  # rules evaluated for one packet

Packet = Mapping[str, str]
"""By field: `family` (ipv4, ipv6), `iif`, `oif`, `protocol`, `dport`, `saddr`, `daddr`, `daddr_type`, and `state` and
`status` of connection tracking. A missing field may have any value."""


@dataclass(frozen=True, slots=True)
class Match:
    """Tests that the field has one of `values`: names (`br*` for a prefix), networks, ports or port ranges
    (`50-60`)."""

    field: str
    values: tuple[str, ...] = ()
    negated: bool = False


@dataclass(frozen=True, slots=True)
class Rule:
    """Describes a rule, with `text` as the firewall's tool lists it. A reject is a DROP. `target` is the chain of a
    JUMP or GOTO."""

    text: str
    matches: tuple[Match, ...]
    verdict: str
    target: str = ""


@dataclass(frozen=True, slots=True)
class BaseChain:
    """Describes a chain at the `hook` input or forward. `drops` means that its policy is DROP."""

    name: str
    hook: str
    drops: bool


@dataclass(frozen=True, slots=True)
class Ruleset:
    """Describes one table. `program` is nft or the iptables variant that changes it, `table` its family and name in
    nft."""

    program: str
    table: str
    bases: tuple[BaseChain, ...]
    chains: Mapping[str, Sequence[Rule]]


@dataclass(frozen=True, slots=True)
class Drop:
    """Describes where a packet is dropped. `rule` is the rule's text, or empty for the chain's policy. `certain` means
    that no skipped rule could have prevented it."""

    chain: str
    rule: str
    certain: bool


def dropped(ruleset: Ruleset, base: BaseChain, packet: Packet) -> Drop | None:
    """Returns where the packet is dropped after it enters `base`; None if it passes, or the step limit is reached."""
    certain = True
    stack = [(base.name, iter(ruleset.chains.get(base.name, ())))]
    for _ in range(_STEPS_MAX):
        if not stack:
            return Drop(base.name, "", certain) if base.drops else None
        chain, rules = stack[-1]
        rule = next(rules, None)
        if rule is None:
            stack.pop()
            continue
        results = {_matches(match, packet) for match in rule.matches}
        if False in results:
            continue
        if None in results:
            certain = certain and rule.verdict == DROP
        elif rule.verdict == ACCEPT:
            return None
        elif rule.verdict == DROP:
            return Drop(chain, rule.text, certain)
        else:
            if rule.verdict != JUMP:
                stack.pop()
            if rule.verdict != RETURN:
                stack.append((rule.target, iter(ruleset.chains.get(rule.target, ()))))
    return None


def _matches(match: Match, packet: Packet) -> bool | None:
    """Returns whether the packet satisfies the match, or None if that is unknown."""
    if match.field not in packet:
        return None
    try:
        return any(_is_in(match.field, packet[match.field], value) for value in match.values) != match.negated
    except ValueError:
        return None


def _is_in(field: str, actual: str, value: str) -> bool:
    """Returns whether the packet's field matches a rule's subnet, port range, prefix or exact value."""
    if field in ("saddr", "daddr"):
        return ip_address(actual) in ip_network(value, strict=False)
    if field == "dport":
        first, _, last = value.partition("-")
        return int(first) <= int(actual) <= int(last or first)
    return actual.startswith(value[:-1]) if value.endswith("*") else actual == value
