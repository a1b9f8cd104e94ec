"""Finds problems of the gateways for private devices."""

from collections.abc import Iterator

from cloudless.problems.model import Facts, Problem, Severity
from cloudless.resources.access.model import GATEWAY_LABEL, NODE_NOT_READY
from cloudless.resources.ingress.model import INGRESS_LABEL


def problems(facts: Facts) -> Iterator[Problem]:
    """Yields warnings for gateways that do not serve or lack an ingress, and if a needed one is absent."""
    if facts.access is None or facts.nodes is None:
        return
    gateways = facts.access.gateways
    private = [ingress for ingress in facts.ingresses if ingress.spec.private]
    proxies = {view.node.id for view in facts.nodes if view.node.labels.get(INGRESS_LABEL) == "true"}
    for gateway in gateways:
        if gateway.problem not in ("", NODE_NOT_READY):  # the node has a problem of its own
            step = "the gateway retries automatically; see `cloudlessctl access gateways`"
            yield Problem(Severity.WARNING, "gateway", gateway.node_id, "GatewayNotServing", gateway.problem, step)
        elif private and gateway.node_id not in proxies:
            cause = "it is not an ingress node, so its devices reach no private ingress"
            step = f"run `cloudlessctl label node {gateway.node_id} {INGRESS_LABEL}=true`"
            yield Problem(Severity.WARNING, "gateway", gateway.node_id, "GatewayWithoutIngress", cause, step)
    if not gateways and any(not ingress.spec.allow_from for ingress in private):
        step = f"run `cloudlessctl label node NODE {GATEWAY_LABEL}=true`"
        yield Problem(Severity.WARNING, "gateway", "", "NoGateway", "no client can reach the private ingresses", step)
