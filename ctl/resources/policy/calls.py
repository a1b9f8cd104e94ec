"""Policies as the program sends, lists and shows them."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

from cloudless.api.v1 import policy_pb2
from cloudless.ctl.app import App
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.output.times import instant

if TYPE_CHECKING:
    from cloudless.ctl.resources import Query
    from cloudless.manifest import PolicyManifest


def message_of(manifest: PolicyManifest, request: Any) -> Any:
    """`request` with the policy in its `metadata` and `spec`."""
    from cloudless.api.v1 import convert

    convert.fill(manifest.metadata, request.metadata)
    convert.fill(manifest.spec, request.spec)
    return request


def put(app: App, manifests: Sequence[PolicyManifest], *, dry_run: bool) -> Iterator[tuple[PolicyManifest, Any]]:
    """Each policy with the answer. All of them are checked by the coordinator before the first is put. Raises
    CloudlessError for the first that is refused."""
    if dry_run or len(manifests) > 1:
        tried = [
            app.client.call("Policy", "PutPolicy", message_of(each, policy_pb2.PutPolicyRequest(dry_run=True)))
            for each in manifests
        ]
        if dry_run:
            yield from zip(manifests, tried, strict=True)
            return
    for each in manifests:
        yield each, app.client.call("Policy", "PutPolicy", message_of(each, policy_pb2.PutPolicyRequest()), write=True)


def listed(app: App, query: Query) -> tuple[list[Any], int]:
    """Those of the namespace and of the whole fabric."""
    request = policy_pb2.ListPoliciesRequest(
        namespace=query.namespace, all_namespaces=query.all_namespaces, label_selector=query.selector
    )
    return app.client.pages("Policy", "ListPolicies", request, "policies")


def get(app: App, name: str) -> Any:
    """A policy of the whole fabric, or with -n one of that namespace."""
    request = policy_pb2.GetPolicyRequest(namespace=app.explicit_namespace, name=name)
    return app.client.call("Policy", "GetPolicy", request).policy


def delete(app: App, namespace: str, name: str) -> Callable[[], Any]:
    request = policy_pb2.DeletePolicyRequest(namespace=namespace, name=name)
    return lambda: app.client.call("Policy", "DeletePolicy", request, write=True)


def document(policy: Any) -> dict[str, Any]:
    """The manifest, with what is known beside it."""
    from cloudless.api.v1.convert import from_proto
    from cloudless.core.policy import PolicySpec
    from cloudless.core.spec import Metadata
    from cloudless.manifest.encode import policy_manifest

    made = policy_manifest(from_proto(policy.metadata, Metadata), from_proto(policy.spec, PolicySpec))
    made["metadata"] |= {
        "revision": policy.revision,
        "createdAt": instant(policy.created_at_ms),
        "updatedAt": instant(policy.updated_at_ms),
    }
    return made


def scope(policy: Any) -> str:
    return policy.metadata.namespace or "fabric"


def effects(policy: Any) -> str:
    """`deny`, or `allow,deny`."""
    return ",".join(sorted({field_word(rule, "effect").lower() for rule in policy.spec.rules}))


def condition(rule: Any) -> str:
    """The name of the rule's condition, as the manifest has it."""
    names = [field.json_name for field, _ in rule.ListFields() if field.name not in ("name", "effect", "message")]
    return ",".join(names)


def told(finding: Any) -> str:
    """A finding in one line."""
    name = f"{finding.policy_namespace}/{finding.policy}" if finding.policy_namespace else finding.policy
    where = f"{finding.field}: " if finding.field else ""
    return f"policy {name}, rule {finding.rule}: {where}{finding.message}"


def description(policy: Any, now_ms: int) -> Iterator[str]:
    """What `describe` shows."""
    from cloudless.ctl.output.formats import to_yaml
    from cloudless.ctl.output.times import age
    from cloudless.ctl.resources.describe import block, labels, pair, rows

    yield pair("Name", policy.metadata.name)
    yield pair("Scope", f"namespace {policy.metadata.namespace}" if policy.metadata.namespace else "the whole fabric")
    yield pair("Labels", labels(policy.metadata.labels))
    yield pair("Description", policy.spec.description)
    yield pair("Priority", policy.spec.priority)
    yield pair("Revision", f"{policy.revision}, changed {age(policy.updated_at_ms, now_ms)} ago")
    spec = document(policy)["spec"]
    yield from block("Match", to_yaml(spec["match"]).splitlines() if spec.get("match") else ["every workload"])
    cells = [(r.name, field_word(r, "effect").lower(), condition(r), r.message) for r in policy.spec.rules]
    yield from block("Rules", rows(("NAME", "EFFECT", "TYPE", "MESSAGE"), cells))
    for rule in spec["rules"]:
        known = {key: value for key, value in rule.items() if key not in ("name", "effect", "message")}
        yield from block(f"Rule {rule['name']}", to_yaml(known).splitlines())
