"""Validates a policy: its manifest fields, its CEL expressions and its signature keys."""

from collections.abc import Iterator

from cloudless.coordinator.access.core.policy import cel
from cloudless.core.access.signatures import BadKey, public_key
from cloudless.core.policy import PolicyEffect, PolicyRule, PolicySpec
from cloudless.core.rules.policy import validate_policy
from cloudless.core.spec import Metadata
from cloudless.core.violations import Violation


def policy_violations(metadata: Metadata, spec: PolicySpec) -> tuple[Violation, ...]:
    found = list(validate_policy(metadata, spec))
    for index, rule in enumerate(spec.rules):
        if rule.cel:
            try:
                cel.compiled(rule.cel)
            except cel.Unfit as error:
                remedy = "see docs/policy.md for the supported expressions"
                found.append(Violation(f"spec.rules[{index}].cel", f"the expression does not compile: {error}", remedy))
        if rule.signatures is not None:
            found += _signatures(rule, f"spec.rules[{index}]")
    if any(rule.signatures is not None for rule in spec.rules) and (spec.match.actors or spec.match.roles):
        remedy = "put the signature rules into a policy without actors and roles"
        found.append(
            Violation("spec.match", "signatures are verified when a container starts, which has no actor", remedy)
        )
    return tuple(found)


def _signatures(rule: PolicyRule, path: str) -> Iterator[Violation]:
    """Yields violations for a signature rule that audits, or whose keys are missing or invalid."""
    assert rule.signatures is not None
    if rule.effect is PolicyEffect.AUDIT:
        remedy = "use deny, and start with one namespace (spec.match.namespaces)"
        yield Violation(
            f"{path}.effect", "signature rules cannot be audited: an image either starts or is refused", remedy
        )
    if not rule.signatures.keys:
        yield Violation(f"{path}.signatures.keys", "a key is required", "add the signer's public key, in PEM format")
    for index, key in enumerate(rule.signatures.keys):
        try:
            public_key(key)
        except BadKey as error:
            remedy = "`cosign generate-key-pair` writes one to cosign.pub"
            yield Violation(f"{path}.signatures.keys[{index}]", str(error), remedy)
