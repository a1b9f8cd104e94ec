"""Evaluates policies for an ingress."""

from cloudless.coordinator.access.core.policy.evaluation import Decision
from cloudless.coordinator.access.core.policy.placement import policies_of
from cloudless.coordinator.core.state import State
from cloudless.core.spec import Metadata, SecretVolume, Volume, WorkloadSpec
from cloudless.errors import PermissionDenied
from cloudless.resources.ingress.model import IngressSpec


def decide_hosts(
    state: State, metadata: Metadata, spec: IngressSpec, *, actor: str | None = None, role: str = ""
) -> Decision:
    """Evaluates the host policies for the hosts of an ingress's rules, which after validation include every TLS host.
    `actor` is None for a stored ingress."""
    fields: dict[str, str] = {}
    for index, rule in enumerate(spec.rules):
        fields.setdefault(rule.host, f"spec.rules[{index}].host")
    return policies_of(state).evaluate_hosts(metadata, fields or {"": "spec.defaultBackend"}, actor=actor, role=role)


def may_serve_any_host(state: State, metadata: Metadata) -> bool:
    """Returns whether policies allow an ingress with this metadata and an empty spec its hosts."""
    return decide_hosts(state, metadata, IngressSpec()).allowed


def refuse_denied_secrets(state: State, metadata: Metadata, spec: IngressSpec, *, actor: str, role: str) -> None:
    """Rejects the ingress's secrets if a policy would deny them to a workload with the same name and author."""
    names = {entry.secret for entry in spec.tls} | {spec.basic_auth.secret if spec.basic_auth else ""}
    if not (names := names - {""}):
        return
    volumes = tuple(Volume(f"secret-{n}", secret=SecretVolume(name)) for n, name in enumerate(sorted(names)))
    decision = policies_of(state).evaluate(metadata, WorkloadSpec(volumes=volumes), actor=actor, role=role)
    for finding in decision.denials:
        if finding.field.startswith("spec.volumes"):
            raise PermissionDenied(
                f"policy {finding.policy} denies the use of secrets in namespace {metadata.namespace}",
                reason="PolicyDenied",
                remedy="remove basicAuth and the TLS secrets from the ingress, or ask an administrator",
            )
