"""Formats policy findings as messages."""

from collections.abc import Sequence
from typing import Final

from cloudless.core.policy import PolicyFinding
from cloudless.errors import PermissionDenied

DENIED: Final = "PolicyDenied"  # the reason of the error
_SHOWN: Final = 10
REMEDY: Final = "change the workload; `cloudlessctl policy test -f FILE` checks it against the policies"


def format_finding(finding: PolicyFinding) -> str:
    """Formats a finding as `policy ns/name, rule rule: path: what`."""
    name = f"{finding.policy_namespace}/{finding.policy}" if finding.policy_namespace else finding.policy
    where = f"{finding.field}: " if finding.field else ""
    return f"policy {name}, rule {finding.rule}: {where}{finding.message}"


class Denied(PermissionDenied):
    """Signals a policy denial. `what` is `workload/ns/name`; `findings` are the denials in reporting order."""

    def __init__(self, text: str, *, what: str = "", findings: Sequence[PolicyFinding] = (), **rest: str) -> None:
        super().__init__(text, **rest)
        self.what = what
        self.findings = tuple(findings)


def denied(
    namespace: str,
    name: str,
    denials: Sequence[PolicyFinding],
    *,
    kind: str = "workload",
    remedy: str = REMEDY,
    lacks_grant: bool = False,
) -> Denied:
    """Builds the error for these denials. With `lacks_grant`, a grant lifts them all and the remedy names the access,
    so the fields are left out."""
    what = f"{kind} {namespace}/{name}"
    if lacks_grant:
        rules = "; ".join(dict.fromkeys(f"policy {denial.policy}, rule {denial.rule}" for denial in denials))
        text = f"{what} needs host access that has not been granted ({rules})"
    elif len(denials) == 1:
        text = f"{what} is denied by {format_finding(denials[0])}"
    else:
        lines = "".join(f"\n- {format_finding(finding)}" for finding in denials[:_SHOWN])
        more = f"\n- and {len(denials) - _SHOWN} more" if len(denials) > _SHOWN else ""
        text = f"{what} is denied by policy, with {len(denials)} violations:{lines}{more}"
    return Denied(
        text,
        what=f"{kind}/{namespace}/{name}",
        findings=denials,
        reason=DENIED,
        remedy=remedy,
    )
