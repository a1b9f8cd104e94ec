"""Defines how each field of a Kubernetes Ingress is treated."""

from __future__ import annotations

from typing import Final

from cloudless.manifest.foreign.field_table import honoured, refused
from cloudless.manifest.foreign.kubernetes.pod_fields import table

_SERVICE: Final = table(
    "IngressServiceBackend", "name", port=honoured(of=table("ServiceBackendPort", "name", "number"))
)
_BACKEND: Final = honoured(
    of=table(
        "IngressBackend",
        service=honoured(of=_SERVICE),
        resource=refused("routes lead only to services", "name a service"),
    )
)
_PATH: Final = table(
    "HTTPIngressPath",
    "path",
    pathType=honoured("ImplementationSpecific matches a prefix of the text"),
    backend=_BACKEND,
)
_RULE: Final = table("IngressRule", "host", http=honoured(of=table("HTTPIngressRuleValue", paths=honoured(of=_PATH))))
INGRESS_SPEC: Final = table(
    "IngressSpec",
    ingressClassName=honoured(
        "the default class of a controller is served; any other needs the annotation cloudless.dev/private"
    ),
    defaultBackend=_BACKEND,
    rules=honoured(of=_RULE),
    tls=honoured(of=table("IngressTLS", "hosts", secretName=honoured("not used with cert-manager's annotations"))),
)
