"""Finds the routes that a proxy's settings keep closed, and those that a change of the settings opens."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cache

from cloudless.changes.change import Change, Resource
from cloudless.changes.finding import Finding, Level, Reason
from cloudless.changes.reach import ROLLBACK, side_effect
from cloudless.core.syntax.labels import COMPOSE_SERVICE
from cloudless.exposure.audience import NOBODY, of_ingress
from cloudless.exposure.closed import AMBIGUOUS, ON_PURPOSE
from cloudless.exposure.proxies import Effective, effective, revived
from cloudless.wording import listed

_NAMED_MAX = 5


def findings(change: Change) -> Iterator[Finding]:
    """Yields findings for written routes that stay closed, and for the effects of proxy changes."""
    configs = cache(lambda namespace: list(change.result.all("ProxyConfig", namespace)))
    for new in (ingress for ingress in change.puts("Ingress") if ingress.spec.proxy is not None):
        if (closed := effective(new.metadata, new.spec, configs(new.metadata.namespace)).closed) is not None:
            yield new.finding(Reason.ROUTE_CLOSED, f"{new} for {_address(new)}: {closed.message}", closed.remedy)
    for namespace in sorted({key[1] for key in change.written if key[0] == "ProxyConfig"}):
        yield from _of_namespace(change, namespace)


def _of_namespace(change: Change, namespace: str) -> Iterator[Finding]:
    """Yields findings for the routes that a namespace's changed proxy configs close, open or do not apply to."""
    before, after = (list(state.all("ProxyConfig", namespace)) for state in (change.before, change.result))
    keys = (key for key in change.written if key[:2] == ("ProxyConfig", namespace))
    changed = [(change.before.get(key), change.after(key)) for key in keys]
    changed = [(old, new) for old, new in changed if (old and old.spec) != (new and new.spec)]
    # Returning from `compose down` is no change, but returning with fewer restrictions is.
    returned = {
        name: spec for name, spec in revived(before).items() if any(config.metadata.name == name for config in after)
    }
    earlier = [config for config in before if config.spec.removed not in returned]
    earlier += [
        config._replace(spec=returned[config.metadata.name]) for config in after if config.metadata.name in returned
    ]
    closing, unrecorded = [], []
    for route in change.result.all("Ingress", namespace) if changed else ():
        if route.spec.proxy is None:
            unrecorded += [route] if COMPOSE_SERVICE in route.metadata.labels else []
        elif (stored := change.before.get(route.key)) is not None and stored.spec.proxy is not None:
            was, now = (effective(route.metadata, route.spec, configs) for configs in (earlier, after))
            if now.closed is not None and was.closed is None and route.key not in change.written:
                closing.append((route, now.closed))
            elif finding := _opened(change, route, was, now, changed):
                yield finding
    for problem in dict.fromkeys(problem for _, problem in closing):
        routes = [route for route, cause in closing if cause == problem]
        if problem.reason == AMBIGUOUS and not change.intent.is_rollback:  # nobody has asked to restrict these
            message = f"{_addresses(routes)} would stop working, because {problem.message.partition(': ')[2]}"
            remedy = f"in its project, first {problem.remedy}; or use another namespace"
            yield routes[0].finding(Reason.ROUTE_CLOSED, message, remedy, Level.REFUSAL)
        else:
            yield routes[0].finding(Reason.ROUTE_CLOSED, f"{_addresses(routes)}: {problem.message}", problem.remedy)
    for config in (new for _, new in changed if unrecorded and new and new.spec.program and not new.spec.removed):
        message = f"{config} does not apply to {_addresses(unrecorded)}, which an earlier release deployed"
        remedy = f"run `cloudlessctl compose up -d` in {listed(sorted({route.project for route in unrecorded}))}"
        yield config.finding(Reason.PROXY_NOT_APPLIED, message, remedy)


def _opened(
    change: Change,
    route: Resource,
    was: Effective,
    now: Effective,
    changed: Sequence[tuple[Resource | None, Resource | None]],
) -> Finding | None:
    """Returns a finding if the changed proxy configs open the route to more clients, or else None."""
    had, has = of_ingress(was.spec), of_ingress(now.spec)
    if has.is_within(had):
        return None
    message = f"{route} opens {_address(route)} to {has}" + (f", and not only to {had}" if had.kind != NOBODY else "")
    is_stated = route.key in change.written and change.before.get(route.key) != route  # by `reach`
    # Of two proxies or middlewares, the one that goes may be the stricter one.
    is_awaited = was.closed is not None and was.closed.reason not in (*ON_PURPOSE, AMBIGUOUS)
    if is_awaited or (is_stated and was.closed is not None and was.closed.reason == AMBIGUOUS):
        return None if is_stated else route.finding(Reason.REACH_OPENED, message, level=Level.NOTE)
    if change.intent.is_rollback:
        return side_effect(change, route, message, ROLLBACK)
    if route.project and all(new is not None and new.project == route.project for _, new in changed):
        remedy = "if you did not mean that, restore the proxy's setting"
        return None if is_stated else route.finding(Reason.REACH_WIDENED, message, remedy)
    old, new = next((pair for pair in changed if pair[0] is not None), changed[0])
    cause = f"that follows from the {'change' if new else 'deletion'} of {new or old}"
    remedy = "to keep it closed, first restrict the route itself"
    return side_effect(change, route, message, cause, remedy)


def _address(route: Resource) -> str:
    """Returns the host and path of an ingress's first rule, or its name if it has no rules."""
    return "".join(f"{rule.host or 'any host'}{rule.path}" for rule in route.spec.rules[:1]) or str(route)


def _addresses(routes: Sequence[Resource]) -> str:
    """Returns the distinct addresses of the routes as a short list for a message."""
    return listed(list(dict.fromkeys(map(_address, routes))), _NAMED_MAX)
