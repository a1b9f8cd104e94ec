"""What is stored of workloads, services and policies, as manifests, and how a changed one is put back: only if nobody
has changed it meanwhile."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from cloudless.api.v1 import control_pb2, discovery_pb2, policy_pb2
from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.resources.policy import calls as policies
from cloudless.ctl.resources.service import calls as services
from cloudless.errors import NotFound

if TYPE_CHECKING:
    from cloudless.manifest.documents import AnyManifest

_KNOWN: Final = ("revision", "generation", "createdAt", "updatedAt", "deleting")  # beside what people write


@dataclass(frozen=True, slots=True)
class Kind:
    """`of`: the message of a namespace and a name; `document`: that as a manifest with what is known beside it; `put`
    and `request`: the call that writes one."""

    word: str
    of: Callable[[App, str, str], Any]
    document: Callable[[Any], dict[str, Any]]
    put: tuple[str, str]
    request: Callable[..., Any]


def _workload(app: App, namespace: str, name: str) -> Any:
    request = control_pb2.GetWorkloadRequest(namespace=namespace, name=name)
    return app.client.call("Workload", "GetWorkload", request).workload


def _service(app: App, namespace: str, name: str) -> Any:
    request = discovery_pb2.GetServiceRequest(namespace=namespace, name=name)
    return app.client.call("Discovery", "GetService", request).service


def _policy(app: App, namespace: str, name: str) -> Any:
    request = policy_pb2.GetPolicyRequest(namespace=namespace, name=name)
    return app.client.call("Policy", "GetPolicy", request).policy


KINDS: Final = {
    kind.word: kind
    for kind in (
        Kind(
            "workload",
            _workload,
            resources.WORKLOAD.data,
            ("Workload", "UpdateWorkload"),
            control_pb2.UpdateWorkloadRequest,
        ),
        Kind("service", _service, services.document, ("Discovery", "PutService"), discovery_pb2.PutServiceRequest),
        Kind("policy", _policy, policies.document, ("Policy", "PutPolicy"), policy_pb2.PutPolicyRequest),
    )
}


def find(app: App, word: str, name: str) -> tuple[Kind, Any]:
    """What people call by this type and name. Raises NotFound, InvalidArgument for what has no manifest."""
    kind = KINDS.get(resources.find(word).singular)
    if kind is None:
        raise usage(f"{word}/{name} has no manifest that could be changed", f"name a {', a '.join(KINDS)}")
    return kind, kind.of(app, app.explicit_namespace if kind.word == "policy" else app.namespace, name)


def of(app: App, manifest: AnyManifest) -> dict[str, Any]:
    """The manifest that is stored in the place of this one; empty: there is none."""
    from cloudless.manifest.documents import WORDS

    kind = KINDS[WORDS[type(manifest)]]
    try:
        return written(kind, kind.of(app, *manifest.key))
    except NotFound:
        return {}


def written(kind: Kind, item: Any) -> dict[str, Any]:
    """What somebody would have written to get it."""
    document = kind.document(item)
    document.pop("status", None)
    for known in _KNOWN:
        document["metadata"].pop(known, None)
    return document


def put(app: App, kind: Kind, item: Any, *, metadata: Any, spec: Any) -> None:
    """Writes it with these messages, in the place of `item`. Raises Conflict where that has changed since."""
    request = kind.request(expected_revision=item.revision)
    request.metadata.CopyFrom(metadata)
    request.spec.CopyFrom(spec)
    app.client.call(*kind.put, request, write=True)
