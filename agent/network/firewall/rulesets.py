"""Reads the filter rules of other firewalls, for `rule_evaluation`.

nft shows the extensions of iptables without their arguments, so iptables' tables are read with iptables. Formats:
libnftables-json(5), and the output of `iptables -S`.
"""

import json
import re
import shlex
import shutil
import subprocess
from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Any, Final

from cloudless.agent.network.firewall import iptables_legacy
from cloudless.agent.network.firewall.rule_evaluation import (
    ACCEPT,
    DROP,
    GOTO,
    JUMP,
    RETURN,
    UNKNOWN,
    BaseChain,
    Match,
    Rule,
    Ruleset,
)
from cloudless.errors import Internal

_TIMEOUT_S: Final = 5
_HOOKS: Final = ("input", "forward")
_IPTABLES: Final = {"ip filter": "iptables", "ip6 filter": "ip6tables"}
_PROTOCOLS: Final = {"6": "tcp", "17": "udp"}

_OPTIONS: Final = {
    "-i": "iif", "-o": "oif", "-p": "protocol", "-s": "saddr", "-d": "daddr", "--dport": "dport", "--dports": "dport",
    "--ctstate": "state", "--state": "state", "--dst-type": "daddr_type",
}  # fmt: skip
_TARGETS: Final = {"ACCEPT": ACCEPT, "DROP": DROP, "REJECT": DROP, "RETURN": RETURN}

_KEYS: Final = {
    "iifname": "iif", "iif": "iif", "oifname": "oif", "oif": "oif", "l4proto": "protocol", "nfproto": "family",
    "state": "state", "status": "status",
}  # fmt: skip
_HEADERS: Final = {"saddr": "saddr", "daddr": "daddr", "protocol": "protocol", "nexthdr": "protocol"}
_VERDICTS: Final = {"accept": ACCEPT, "drop": DROP, "reject": DROP, "return": RETURN, "jump": JUMP, "goto": GOTO}
_NEUTRAL: Final = ("counter", "log", "mangle")


def read() -> list[Ruleset]:
    """Returns all tables that filter input or forwarding, except those of agents. Blocks for about 100 ms. Raises
    Internal where a program is missing or fails, or its output is not understood."""
    try:
        found = []
        listing = ("nft", "--terse", "--handle", "list", "ruleset")  # terse: without the elements of named sets
        for ruleset in of_nft(_run("nft", "--json", *listing[1:]), _run(*listing)):
            name = _IPTABLES.get(ruleset.table, "")
            if name and all(base.name.isupper() for base in ruleset.bases) and shutil.which(f"{name}-nft"):
                found.append(of_iptables(f"{name}-nft", _run(f"{name}-nft", "-S")))
            else:
                found.append(ruleset)
        return found + [of_iptables(program, _run(program, "-w", "2", "-S")) for program in iptables_legacy.programs()]
    except (ValueError, LookupError, TypeError) as error:
        raise Internal(f"cannot parse the firewall's rules: {error!r}") from None


def _run(*command: str) -> str:
    """Returns the command's output, or raises Internal if it fails or times out."""
    try:
        return subprocess.run(command, capture_output=True, errors="replace", timeout=_TIMEOUT_S, check=True).stdout
    except (OSError, subprocess.SubprocessError) as error:
        raise Internal(f"cannot list the firewall's rules: {error}") from None


def of_iptables(program: str, listing: str) -> Ruleset:
    """Parses the output of `PROGRAM -S`. Raises ValueError or LookupError for anything else."""
    lines = [(line, shlex.split(line)) for line in listing.splitlines() if line.startswith("-")]
    bases = [BaseChain(words[1], words[1].lower(), words[2] == "DROP") for _, words in lines if words[0] == "-P"]
    chains: dict[str, list[Rule]] = {words[1]: [] for _, words in lines}
    for line, words in lines:
        if words[0] == "-A" and (rule := _iptables_rule(line, words[2:], chains)) is not None:
            chains[words[1]].append(rule)
    table = "ip6 filter" if "ip6tables" in program else "ip filter"
    return Ruleset(program, table, tuple(base for base in bases if base.hook in _HOOKS), chains)


def _iptables_rule(line: str, words: list[str], chains: Mapping[str, object]) -> Rule | None:
    """Parses one iptables rule. Returns None for a rule without a verdict, such as LOG."""
    matches: list[Match] = []
    negated, rest = False, iter(words)
    for word in rest:
        if word in ("-j", "-g"):
            target = next(rest, "")
            if target in chains:
                return Rule(line, tuple(matches), JUMP if word == "-j" else GOTO, target)
            return Rule(line, tuple(matches), _TARGETS[target]) if target in _TARGETS else None
        if word in ("-m", "--comment"):
            next(rest, "")
        elif word in _OPTIONS:
            matches.append(_iptables_match(_OPTIONS[word], next(rest, ""), negated))
        elif word != "!":
            matches.append(Match(UNKNOWN))
        negated = word == "!"
    return None


def _iptables_match(field: str, value: str, negated: bool) -> Match:
    if field in ("iif", "oif"):
        return Match(field, (re.sub(r"\+$", "*", value),), negated)
    values = tuple((value.replace(":", "-") if field == "dport" else value.lower()).split(","))
    if field == "state" and "dnat" in values and "new" not in values:
        return Match("status", ("dnat",), negated)
    return Match(field, values, negated)


def of_nft(document: str, listing: str) -> Iterator[Ruleset]:
    """Parses the output of `nft --handle list ruleset` with and without `--json`. Raises ValueError, LookupError or
    TypeError for anything else."""
    texts, table = {}, ""
    for line in listing.splitlines():
        if line.startswith("table "):
            table = " ".join(line.split()[1:3])
        elif line.startswith("\t\t") and " # handle " in line:
            texts[table, line.rpartition(" ")[2]] = line.strip()
    bases: dict[str, list[BaseChain]] = defaultdict(list)
    chains: dict[str, dict[str, list[Rule]]] = defaultdict(lambda: defaultdict(list))
    for entry in json.loads(document)["nftables"]:
        item = entry.get("chain") or entry.get("rule")
        if not item or item["family"] not in ("inet", "ip", "ip6") or item["table"].startswith("cloudless_"):
            continue
        table = f"{item['family']} {item['table']}"
        if "rule" in entry:
            text = texts.get((table, str(item["handle"])), f"handle {item['handle']}")
            chains[table][item["chain"]] += _nft_rules(text, item["expr"])
        elif item.get("type") == "filter" and item.get("hook") in _HOOKS:
            bases[table].append(BaseChain(item["name"], item["hook"], item.get("policy") == "drop"))
    return (Ruleset("nft", table, tuple(hooked), dict(chains[table])) for table, hooked in bases.items())


def _nft_rules(text: str, statements: list[Any]) -> Iterator[Rule]:
    """Yields one rule for each verdict of an nft rule; a verdict map has several."""
    matches: list[Match] = []
    for statement in statements:
        kind, body = _tagged(statement)
        if kind in _VERDICTS:
            yield Rule(text, tuple(matches), _VERDICTS[kind], body["target"] if kind in (JUMP, GOTO) else "")
        elif kind == "match":
            matches += _nft_matches(body["left"], body["op"], body["right"])
        elif kind == "vmap" and isinstance(body["data"], dict):
            for key, verdict in body["data"]["set"]:
                lookup = {"match": {"left": body["key"], "op": "==", "right": key}}
                for rule in _nft_rules(text, [lookup, verdict]):
                    yield Rule(text, (*matches, *rule.matches), rule.verdict, rule.target)
        elif kind == "vmap":  # a named map, whose elements are not listed
            yield Rule(text, (*matches, Match(UNKNOWN)), ACCEPT)
        elif kind not in _NEUTRAL:
            matches.append(Match(UNKNOWN))


def _nft_matches(left: Any, operator: str, right: Any) -> Iterator[Match]:
    """Yields the match of an nft comparison, after the family or protocol match that it implies."""
    kind, body = _tagged(left)
    field = UNKNOWN
    if kind in ("meta", "ct"):
        field = _KEYS.get(body["key"], UNKNOWN)
    elif kind == "payload":
        header, name = body.get("protocol"), body.get("field")
        if header in ("ip", "ip6"):  # naming a header implies that the packet has it
            yield Match("family", ("ipv4" if header == "ip" else "ipv6",))
            field = _HEADERS.get(name, UNKNOWN)
        else:
            if header in ("tcp", "udp", "sctp", "icmp", "icmpv6"):
                yield Match("protocol", (header,))
            field = "dport" if name == "dport" else UNKNOWN
    values = tuple(_nft_values(right))
    if operator not in ("==", "!=", "in") or UNKNOWN in values:
        field = UNKNOWN
    if field == "protocol":  # nft prints numbers if /etc/protocols is missing
        values = tuple(_PROTOCOLS.get(value, value) for value in values)
    yield Match(field, values, operator == "!=")


def _tagged(value: object) -> tuple[str, Any]:
    """Returns the kind and body of a statement or expression, which is an object with one key."""
    return next(iter(value.items())) if isinstance(value, dict) else (UNKNOWN, None)


def _nft_values(value: object) -> Iterator[str]:
    """Yields each value of an nft operand as text, and UNKNOWN for named sets and other forms."""
    match value:
        case {"set": [*items]} | [*items]:
            for item in items:
                yield from _nft_values(item)
        case {"prefix": {"addr": address, "len": length}}:
            yield f"{address}/{length}"
        case {"range": [first, last]}:
            yield f"{first}-{last}"
        case int() | str() if not str(value).startswith("@"):
            yield str(value)
        case _:
            yield UNKNOWN
