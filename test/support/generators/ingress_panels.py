"""Defines the network dashboard's row about ingresses and their certificates."""

from typing import Final

from cloudless.testing.generators.panels import Panel
from cloudless.testing.generators.promql import RATE, rates

_ROUTE: Final = "{{host}}{{path}}"

INGRESS_ROW: Final = [
    Panel(
        "Ingress requests by route",
        {_ROUTE: f"topk(20, sum by (host, path) (rate(cloudless_ingress_requests_total{RATE})))"},
        "reqps",
    ),
    Panel(
        "Ingress responses by status",
        rates("cloudless_ingress_requests_total", "code")
        | {"no route": f"sum(rate(cloudless_ingress_unrouted_requests_total{RATE}))"},
        "reqps",
    ),
    Panel(
        "Ingress response time",
        {_ROUTE: "topk(20, max by (host, path) (cloudless_ingress_response_seconds))"},
        "s",
        about="The mean of a route's last 1,024 requests.",
    ),
    Panel(
        "Ingress traffic",
        {
            "requests": f"sum(rate(cloudless_ingress_request_bytes_total{RATE}))",
            "responses": f"sum(rate(cloudless_ingress_response_bytes_total{RATE}))",
        },
        "Bps",
    ),
    Panel(
        "Ingress proxies",
        {"running": "sum(cloudless_ingress_proxy_running)", "rejected routes": "max(cloudless_ingress_rejected)"},
    ),
    Panel("Ingress certificates", {"{{state}}": "max by (state) (cloudless_ingress_certificates)"}),
    Panel(
        "Time until ingress certificates expire",
        {"{{host}}": "bottomk(20, min by (host) (cloudless_ingress_certificate_remaining_seconds))"},
        "s",
    ),
]
