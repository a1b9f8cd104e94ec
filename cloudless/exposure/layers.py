"""Adds what a proxy does before and around a route to that route's spec. Restrictions add up."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from itertools import dropwhile
from typing import Final

from cloudless.core.replacing import replace
from cloudless.exposure import networks
from cloudless.exposure.closed import NO_ENTRY_POINT, UNSUPPORTED, Closed
from cloudless.exposure.networks import ALL
from cloudless.resources.ingress.hosts import hosts_of, is_private, tls_of
from cloudless.resources.ingress.model import ACME, HTTP, HTTPS, NONE, IngressSpec, IngressTls
from cloudless.resources.ingress.options import (
    ADDRESSES,
    CREDENTIALS,
    IngressCondition,
    IngressMiddleware,
    IngressRedirect,
    IngressRewrite,
)
from cloudless.resources.proxyconfig.model import ProxyMiddleware

USES_MAX: Final = 64  # of a route, including chains
_ONLY_HTTP: Final = IngressCondition("scheme", values=(HTTP,))


def within(spec: IngressSpec, allowed: tuple[str, ...]) -> IngressSpec:
    """Returns the spec narrowed to the clients that it admits and whose address is in `allowed`."""
    ours = networks.common(spec.allow_from, allowed) if spec.allow_from or spec.private else allowed
    devices = networks.common(spec.devices_from or ALL, allowed) if spec.private else ()
    if not ours and not devices:
        return replace(spec, deny_from=ALL)
    return replace(spec, allow_from=ours, private=bool(devices), devices_from=devices)


def made_private(spec: IngressSpec) -> IngressSpec:
    """Returns the spec narrowed to private devices, and of those only the ones that it admits."""
    return spec if spec.private else replace(spec, private=True, allow_from=(), devices_from=spec.allow_from)


def with_middlewares(
    spec: IngressSpec, first: Sequence[str], find: Callable[[str], ProxyMiddleware]
) -> tuple[IngressSpec, bool]:
    """Puts the middlewares `first` before the route's own, and replaces each `use` with what it names. Also returns
    whether one of them redirects to HTTPS. Raises Closed."""
    inherited = [IngressMiddleware(use=name) for name in dict.fromkeys(first)]
    if not inherited and not any(step.use for step in spec.middlewares):
        return spec, False
    stripped = [IngressMiddleware(rewrite=IngressRewrite((rule.strip_prefix,))) for rule in spec.rules[:1]]
    own = _with_checks(spec, spec.middlewares)
    steps: list[IngressMiddleware] = []
    https_only, uses = False, 0
    for waiting in (inherited, own):
        if waiting is own and len(spec.rules) == 1 and spec.rules[0].strip_prefix and _reads_path(steps):
            # A rule strips before any step, but the entry point's steps must see the whole path.
            at = len(own) - len(list(dropwhile(lambda step: step.check, own)))
            own[at:at], spec = stripped, replace(spec, rules=(replace(spec.rules[0], strip_prefix=""),))
        while waiting:
            if not (step := waiting.pop(0)).use:
                steps += [] if step.check and step in steps else [step]  # a check stays at its earliest place
            elif (uses := uses + 1) > USES_MAX:
                raise Closed(UNSUPPORTED, f"it has more than {USES_MAX} middlewares", "check its chains for a cycle")
            else:
                found = find(step.use)
                spec, https_only = _restricted(spec, found), https_only or found.https_only
                waiting[:0] = _with_checks(found, found.steps)
    return replace(spec, middlewares=tuple(dropwhile(lambda step: step.check, steps))), https_only


def _reads_path(steps: Sequence[IngressMiddleware]) -> bool:
    """Returns whether a step depends on the path: a rewrite, a redirect, or a credentials check after other steps."""
    placed = dropwhile(lambda step: step.check, steps)
    return any(step.rewrite or step.redirect or step.check == CREDENTIALS for step in placed)


def _with_checks(owner: IngressSpec | ProxyMiddleware, steps: Sequence[IngressMiddleware]) -> list[IngressMiddleware]:
    """Returns the steps, preceded by the checks that `owner` needs and that have no place among them."""
    has_login = isinstance(owner, IngressSpec) and owner.login is not None
    needed = {
        ADDRESSES: bool(owner.allow_from or owner.deny_from) or (isinstance(owner, IngressSpec) and owner.private),
        CREDENTIALS: bool(owner.basic_auth or owner.forward_auth) or has_login,
    }
    checks = (IngressMiddleware(check=name) for name, is_needed in needed.items() if is_needed)
    return [*(check for check in checks if check not in steps), *steps]


def _restricted(spec: IngressSpec, by: ProxyMiddleware) -> IngressSpec:
    """Returns the spec with a middleware's restrictions added. Raises Closed for a second login of one kind."""
    if by.basic_auth and spec.basic_auth and by.basic_auth.secret != spec.basic_auth.secret:
        what = f"the middleware {by.name} asks for a second password, and a request can carry only one"
        raise Closed(UNSUPPORTED, what, "keep one list of users")
    if by.forward_auth and spec.forward_auth not in (None, by.forward_auth):
        raise Closed(UNSUPPORTED, f"the middleware {by.name} is a second forward authentication", "keep one of them")
    spec = replace(
        spec,
        basic_auth=spec.basic_auth or by.basic_auth,
        forward_auth=spec.forward_auth or by.forward_auth,
        deny_from=tuple(dict.fromkeys((*spec.deny_from, *by.deny_from))),
        max_body_size_bytes=min(filter(None, (spec.max_body_size_bytes, by.max_body_size_bytes)), default=0),
    )
    return within(spec, by.allow_from) if by.allow_from else spec


def with_schemes(spec: IngressSpec, schemes: Collection[str]) -> IngressSpec:
    """Returns the spec changed to serve only these schemes, and to redirect HTTP if it is none. Raises Closed."""
    host = next(iter(hosts_of(spec)), "")
    is_certified = tls_of(spec)[host].issuer != NONE
    if HTTPS in schemes and not is_certified and host:
        is_public_wildcard = host.startswith("*.") and not is_private(host)
        spec = replace(spec, tls=(IngressTls(issuer=ACME),) if is_public_wildcard else (), redirect_to_https=False)
    elif HTTPS not in schemes and is_certified:  # another route has brought the certificate
        rules = (
            replace(rule, when=(*rule.when, _ONLY_HTTP)) if _ONLY_HTTP not in rule.when else rule for rule in spec.rules
        )
        spec = replace(spec, rules=tuple(rules))
    elif not schemes:
        what = "it only redirects to HTTPS, which no router serves for its host"
        raise Closed(NO_ENTRY_POINT, what, "put its router on an entry point with TLS")
    if HTTP in schemes:
        return spec
    if host:
        return replace(spec, redirect_to_https=True)
    redirect = IngressMiddleware(redirect=IngressRedirect(scheme=HTTPS, status=308))  # the field needs a certificate
    return spec if redirect in spec.middlewares else replace(spec, middlewares=(redirect, *spec.middlewares))
