"""Keeps a namespace from taking all of the fabric's ingresses, rules or certificates. Pure; the proposer calls it."""

from collections import Counter
from collections.abc import Hashable, Iterable, Mapping
from typing import Final

from cloudless.api.v1 import ingress_pb2
from cloudless.api.v1.convert import encode
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.network.ingress.ownership import RULES_MAX
from cloudless.core.shares import room
from cloudless.errors import ResourceExhausted
from cloudless.resources.ingress.hosts import tls_of
from cloudless.resources.ingress.model import NONE, IngressSpec
from cloudless.resources.ingress.option_rules import regexes_in

INGRESSES, RULES, OPTION_BYTES = "ingresses", "rules", "option bytes"
INGRESSES_MAX: Final = 5000  # every coordinator holds all records in memory
CERTIFICATES_MAX: Final = 4000  # each is one of the fabric's 5,000 secrets
OPTION_BYTES_MAX: Final = 4 * 2**20  # of a namespace; a larger configuration would delay everyone's changes
_STEP_BYTES: Final = 200
_REGEX_GROWTH: Final = 32  # translated and compiled


def usage(namespace: str, spec: IngressSpec) -> dict[Hashable, int]:
    """Counts what an ingress takes, both for its namespace and for the empty one, which stands for the fabric."""
    taken = {INGRESSES: 1, RULES: len(spec.rules) or 1, OPTION_BYTES: _option_bytes(spec)}
    return {(what, scope): count for what, count in taken.items() for scope in (namespace, "")}


def has_plenty(totals: Mapping[Hashable, int], added: Iterable[IngressSpec]) -> bool:
    """Returns whether one namespace could have every stored ingress and the added ones, with a certificate for each
    rule. Then `check_shares` passes. `totals` has the `usage` of the stored ones."""
    parts = (totals, *(usage("", spec) for spec in added))
    count, rules, size = (sum(part.get((what, ""), 0) for part in parts) for what in (INGRESSES, RULES, OPTION_BYTES))
    has_rules = room(min(RULES_MAX, CERTIFICATES_MAX), used=rules, own=rules) > 0
    return has_rules and size <= OPTION_BYTES_MAX and room(INGRESSES_MAX, used=count, own=count) > 0


def check_shares(specs: Mapping[Key, IngressSpec], key: Key, spec: IngressSpec) -> None:
    """Raises ResourceExhausted if the write would exceed its namespace's share. `specs` has all ingresses before the
    write. An ingress that does not grow is always accepted."""
    namespace, before = key[0], specs.get(key)
    own = [stored for (other, _), stored in specs.items() if other == namespace]
    _check(namespace, "ingresses", INGRESSES_MAX, used=len(specs), own=len(own), more=int(before is None))
    rules, own_rules = (sum(len(stored.rules) or 1 for stored in some) for some in (specs.values(), own))
    more = (len(spec.rules) or 1) - ((len(before.rules) or 1) if before else 0)
    _check(namespace, "rules", RULES_MAX, used=rules, own=own_rules, more=more)
    more = _option_bytes(spec) - (_option_bytes(before) if before else 0)
    if more > 0 and sum(map(_option_bytes, own)) + more > OPTION_BYTES_MAX:
        raise ResourceExhausted(
            f"the middlewares and conditions of namespace {namespace} would exceed {OPTION_BYTES_MAX >> 20} MiB",
            reason="IngressShareExceeded",
            remedy="they count for each rule: replace many hosts with a wildcard, or shorten regular expressions",
        )
    # otherwise there is no need to count certificates
    if room(CERTIFICATES_MAX, used=rules, own=own_rules) < (len(spec.rules) or 1):
        old = _certificates_by_namespace(specs)
        more = _certificates_by_namespace({**specs, key: spec})[namespace] - old[namespace]
        _check(namespace, "certificates", CERTIFICATES_MAX, used=old.total(), own=old[namespace], more=more)


def _option_bytes(spec: IngressSpec) -> int:
    """Estimates what the options add to the proxy's configuration, where each route has a copy."""
    has_shared = spec.middlewares or spec.backend_tls or spec.deny_from or spec.trusted_proxies
    if not has_shared and not any(rule.when for rule in spec.rules):
        return 0
    shared = IngressSpec(
        middlewares=spec.middlewares,
        backend_tls=spec.backend_tls,
        deny_from=spec.deny_from,
        trusted_proxies=spec.trusted_proxies,
    )
    per_route = len(encode(shared, ingress_pb2.IngressSpec))
    per_route += sum(_STEP_BYTES + _REGEX_GROWTH * sum(map(len, regexes_in(step))) for step in spec.middlewares)
    tests = (test for rule in spec.rules for test in rule.when)
    own = sum(_STEP_BYTES + sum(map(len, test.values)) + _REGEX_GROWTH * len(test.regex) for test in tests)
    return per_route * (len(spec.rules) or 1) + own


def _certificates_by_namespace(specs: Mapping[Key, IngressSpec]) -> Counter[str]:
    """Counts the hosts that need a certificate, by namespace."""
    owners = {
        host: namespace
        for (namespace, _), spec in specs.items()
        for host, source in tls_of(spec).items()
        if source.issuer != NONE
    }
    return Counter(owners.values())


def _check(namespace: str, what: str, pool: int, *, used: int, own: int, more: int) -> None:
    """Raises ResourceExhausted if adding `more` would exceed the namespace's share of the pool."""
    if more > (left := room(pool, used=used, own=own)):
        raise ResourceExhausted(
            f"namespace {namespace} has {own} of the fabric's {pool} {what} and may add {left}, not {more}: "
            "the rest is kept for other namespaces",
            reason="IngressShareExceeded",
            remedy="delete unused ingresses, or replace many hosts with a wildcard",
        )
