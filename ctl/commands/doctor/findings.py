"""Shows the problems of a fabric as `doctor` findings, with an `ok` line for each subject that has none."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from cloudless.ctl.commands.doctor.offline_boot import offline_findings
from cloudless.ctl.resources.ingress.resource import hosts, some
from cloudless.findings import OK, PROBLEM, WARNING, Diagnosis
from cloudless.host import dns
from cloudless.problems.find import find_problems
from cloudless.problems.model import Facts, Problem, Severity
from cloudless.problems.rules.backups import good_backup
from cloudless.problems.rules.coordinators import size
from cloudless.problems.rules.nodes import is_ready
from cloudless.problems.unprotected import TURN_ON
from cloudless.wording import counted, span

if TYPE_CHECKING:
    from cloudless.api.v1 import ingress_pb2

FINDINGS_MAX: Final = 20  # per check of namespaced resources
# Maps a problem's reason (coordinators) or kind (all others) to the finding's `check`. The default is the kind.
_OF_COORDINATORS: Final = {
    "NoLeader": "leader",
    "Silent": "members",
    "NotVoting": "members",
    "AddressChanged": "address",
    "DiskLow": "disk",
    "MasterKey": "master key",
    "AuthorityExpiring": "authority",
}
_OF_KINDS: Final = {"backup": "backups", "storage": "object store", "bucket": "object store"}


def findings_of(facts: Facts) -> list[Diagnosis]:
    """Returns OK lines for clean subjects, then the diagnoses of all problems, DNS and protection."""
    by_check: dict[str, list[Problem]] = {}
    for problem in find_problems(replace(facts, thorough=True)):
        by_check.setdefault(_check(problem), []).append(problem)
    found = {check: _findings(check, problems) for check, problems in by_check.items()}
    for text in _misdirected(facts.ingresses):
        found.setdefault("ingress", []).append(Diagnosis(WARNING, "ingress", text, dns.REMEDY))
    if facts.protection is not None and not facts.protection.HasField("copies") and facts.volumes:
        text = "default protection is off, so a volume has only the copies that you set up"
        step = f"{TURN_ON} for a standby and snapshots of each; `cloudlessctl backup defaults off` ends this warning"
        found.setdefault("protection", []).append(Diagnosis(WARNING, "protection", text, step))
    well = [Diagnosis(OK, check, text) for check, text in _summaries(facts) if check not in found]
    return [
        *well,
        *offline_findings(facts.nodes or ()),
        *(finding for findings in found.values() for finding in findings),
    ]


def _check(problem: Problem) -> str:
    """Returns the name of the check under which a problem is shown."""
    if problem.reason.endswith("Unprotected"):
        return "volume" if problem.reason == "VolumesUnprotected" else "protection"
    if problem.kind == "node":
        return f"node {problem.name}"
    if problem.kind == "coordinator":
        return _OF_COORDINATORS.get(problem.reason, problem.kind)
    return _OF_KINDS.get(problem.kind, problem.kind)


def _findings(check: str, problems: Sequence[Problem]) -> list[Diagnosis]:
    """Returns one finding for each cause, however many resources it affects."""
    affected: dict[tuple[str, str, str], list[str]] = {}
    for problem in problems:
        level = PROBLEM if problem.severity is Severity.CRITICAL else WARNING
        names = affected.setdefault((level, problem.cause, problem.next_step), [])
        if problem.namespace and not problem.name:
            names.append(f"namespace {problem.namespace}")
        elif problem.namespace:
            names.append(
                f"bucket {problem.name}" if problem.kind == "bucket" else f"{problem.namespace}/{problem.name}"
            )
    found = [
        Diagnosis(level, check, f"{some(names)}: {cause}" if names else cause, step)
        for (level, cause, step), names in affected.items()
    ]
    if len(found) > FINDINGS_MAX:
        more = f"{len(found) - FINDINGS_MAX} more findings"
        found[FINDINGS_MAX:] = [Diagnosis(WARNING, check, more, "cloudlessctl get problems -A")]
    return found


def _misdirected(ingresses: Sequence[ingress_pb2.Ingress]) -> list[str]:
    """Returns a message for each host that does not resolve to the ingress, as this machine's DNS sees it."""
    named = dict.fromkeys(host for ingress in ingresses for host in hosts(ingress))
    return list(dns.misdirected(named, _addresses(ingresses)).values())


def _addresses(ingresses: Sequence[ingress_pb2.Ingress]) -> list[str]:
    """Returns the distinct addresses in the status of the ingresses, sorted."""
    return sorted({address for ingress in ingresses for address in ingress.status.addresses})


def _summaries(facts: Facts) -> Iterator[tuple[str, str]]:
    """Yields the check and text of each `ok` line."""
    statuses = facts.coordinators
    if free := [status.data_free_bytes for status in statuses if status.data_total_bytes]:
        yield "disk", f"{size(min(free))} or more is free for each log"
    if backup := good_backup(statuses):
        yield "backups", f"the latest backup is {span(backup.age_ms)} old, {backup.where}"
    if left := [s.authority_expires_at_ms - s.wall_clock_ms for s in statuses if s.authority_expires_at_ms]:
        yield "authority", f"the CA can issue certificates for another {span(min(left))}"
    if statuses and all(status.master_key_source not in ("", "derived") for status in statuses):
        yield "master key", "every coordinator that answers has the external key"
    if facts.nodes:
        yield "nodes", f"{sum(is_ready(view.node) for view in facts.nodes)} of {len(facts.nodes)} are ready"
    if (store := facts.storage) is not None and store.buckets:
        where = f"{counted(len(store.buckets), 'bucket')} on {counted(len(store.holders), 'holder')}"
        yield "object store", f"{where}; none is degraded"
    if facts.ingresses:
        yield "ingress", f"{len(facts.ingresses)} served at {some(_addresses(facts.ingresses))}"
    if facts.protection is not None and facts.protection.copies:
        yield "protection", "volumes get a standby and snapshots by default"
    volumes = [volume for volume in facts.volumes if not volume.status.copy_of]
    for check, items in (("workload", facts.workloads), ("volume", volumes)):
        if items:
            yield check, f"{counted(len(items), check)} without problems"
