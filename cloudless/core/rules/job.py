"""Validates workloads that run to completion: the types job and cron, and services that keep finished replicas.

Fields for long-running replicas (`replicas`, `rollout`, the restart policy Always) are rejected for these types, and
`schedule` and `completion` are rejected for all others. No manifest field is silently ignored.
"""

from __future__ import annotations

import difflib
from collections.abc import Iterator
from typing import Final

from cloudless.core.rules.dependency import dependency_violations
from cloudless.core.spec import (
    NO_RETRIES,
    Completion,
    ConcurrencyPolicy,
    MissedRuns,
    RestartPolicyKind,
    Rollout,
    RolloutStrategy,
    Schedule,
    WorkloadSpec,
    WorkloadType,
)
from cloudless.core.violations import Violation, bounded, duration

COMPLETIONS_MAX: Final = 10_000
PARALLELISM_MAX: Final = 1_000
HISTORY_MAX: Final = 50
RUN_RETRIES: Final = 6  # the default of restartPolicy.maxRetries: the failures that a run survives
UNBOUNDED_RETRIES: Final = 1_000_000
RUN_TYPES: Final = (WorkloadType.JOB, WorkloadType.CRON)


def job_violations(spec: WorkloadSpec) -> Iterator[Violation]:
    """Yields the violations of the fields that concern runs, for any workload type."""
    if spec.schedule is not None and spec.type is not WorkloadType.CRON:
        yield Violation("spec.schedule", "only the type cron has a schedule", "remove it, or set type: cron")
    if spec.completion is not None and spec.type not in RUN_TYPES:
        remedy = "remove it, or set type: job or type: cron"
        yield Violation("spec.completion", "only the types job and cron have completion settings", remedy)
    if spec.restart_policy.keep_finished:
        yield from _keep_finished_violations(spec, "spec.restartPolicy.keepFinished")
    yield from dependency_violations(spec.depends_on, "spec.dependsOn")
    retries = "spec.restartPolicy.maxRetries"
    if spec.type not in RUN_TYPES:
        if spec.restart_policy.max_retries == NO_RETRIES:
            what = "only the types job and cron can disable retries"
            yield Violation(retries, what, "use policy: Never, or 0 for no limit")
        return
    if spec.replicas not in (0, 1):
        what = f"a {spec.type} has no replica count"
        yield Violation("spec.replicas", what, "remove it; use completion.completions and completion.parallelism")
    if spec.restart_policy.policy is RestartPolicyKind.ALWAYS:
        what = f"a {spec.type} that is always restarted never completes"
        yield Violation("spec.restartPolicy.policy", what, "use OnFailure or Never")
    elif spec.restart_policy.max_retries == NO_RETRIES and spec.restart_policy.policy is RestartPolicyKind.ON_FAILURE:
        yield Violation(retries, "the policy OnFailure cannot be used with retries disabled", "use policy: Never")
    if spec.rollout != Rollout():
        what = f"a {spec.type} has no rollout: a run keeps the version that it started with"
        yield Violation("spec.rollout", what, "remove it")
    if spec.type is WorkloadType.CRON:
        yield from schedule_violations(spec.schedule, "spec.schedule")
    if spec.completion is not None:
        yield from _completion(spec.completion, spec.type, "spec.completion")
        yield from _indexed_job_violations(spec, spec.completion, "spec.completion")


def _keep_finished_violations(spec: WorkloadSpec, path: str) -> Iterator[Violation]:
    """Yields a violation if `keepFinished` conflicts with the type, restart policy or strategy."""
    if spec.type in RUN_TYPES:
        yield Violation(path, f"a {spec.type} retries by restartPolicy.maxRetries", "remove keepFinished")
    elif spec.restart_policy.policy in (None, RestartPolicyKind.ALWAYS):
        yield Violation(path, "a replica that is always restarted never finishes", "set policy to Never or OnFailure")
    elif spec.rollout.strategy in (RolloutStrategy.CANARY, RolloutStrategy.BLUE_GREEN):
        what = f"the strategy {spec.rollout.strategy} needs replicas that keep running"
        yield Violation(path, what, "use RollingUpdate or Recreate")


def schedule_violations(schedule: Schedule | None, path: str) -> Iterator[Violation]:
    """Yields the violations of a cron workload's schedule, including a missing one."""
    if schedule is None or not schedule.cron:
        what = "a cron needs a schedule"
        yield Violation(f"{path}.cron" if schedule else path, what, 'give a schedule such as {cron: "*/5 * * * *"}')
        if schedule is None:
            return
    # Imported late: most workloads have no schedule, and the library adds milliseconds to the CLI's start.
    from cloudless.core.syntax import cron

    if schedule.cron and (problem := cron.problem(schedule.cron)) is not None:
        yield Violation(f"{path}.cron", problem.message, problem.remedy)
    if schedule.time_zone and schedule.time_zone not in cron.zone_names():
        what = f"{schedule.time_zone[:80]!r} is not a time zone"
        yield Violation(f"{path}.timeZone", what, _time_zone_remedy(schedule.time_zone[:80], cron.zone_names()))
    if schedule.missed is MissedRuns.RUN_ALL and schedule.concurrency is ConcurrencyPolicy.REPLACE:
        what = "with the concurrency Replace, each catch-up run would terminate the previous one"
        yield Violation(f"{path}.missed", what, "use RunOnce or Skip, or the concurrency Forbid or Allow")
    yield from bounded(schedule.history, f"{path}.history", lowest=0, highest=HISTORY_MAX)


def _time_zone_remedy(name: str, known: frozenset[str]) -> str:
    """Returns a suggestion of the closest known time zone, or general advice."""
    word = name.lower().replace(" ", "_")
    by_lower = {zone.lower(): zone for zone in sorted(known)}
    by_city = {zone.lower().rpartition("/")[2]: zone for zone in sorted(known, reverse=True) if "/" in zone}
    found = by_lower.get(word) or by_city.get(word)
    if found is None:
        close = difflib.get_close_matches(word, by_lower, n=1) or difflib.get_close_matches(word, by_city, n=1)
        found = (by_lower.get(close[0]) or by_city.get(close[0])) if close else None
    return f"did you mean {found!r}?" if found else "use a name of the IANA database such as Europe/Berlin, or UTC"


def _completion(completion: Completion, kind: WorkloadType, path: str) -> Iterator[Violation]:
    """Checks the bounds of a job's or cron's completion settings."""
    yield from bounded(completion.parallelism, f"{path}.parallelism", lowest=0, highest=PARALLELISM_MAX)
    yield from bounded(completion.completions, f"{path}.completions", lowest=0, highest=COMPLETIONS_MAX)
    yield from duration(completion.ttl_after_finished_ms, f"{path}.ttlAfterFinished")
    yield from duration(completion.active_deadline_ms, f"{path}.activeDeadline")
    if kind is WorkloadType.CRON and completion.ttl_after_finished_ms > 0:
        what = "a cron is not deleted when a run finishes"
        yield Violation(f"{path}.ttlAfterFinished", what, "remove it; schedule.history sets how many runs are kept")


def _indexed_job_violations(spec: WorkloadSpec, completion: Completion, path: str) -> Iterator[Violation]:
    if completion.indexed and spec.hostname:
        yield Violation("spec.hostname", "each replica of an indexed job has the host name NAME-INDEX", "remove it")
    if (retries := completion.max_retries_per_index) is not None:
        at = f"{path}.maxRetriesPerIndex"
        yield from bounded(retries, at, lowest=0, highest=UNBOUNDED_RETRIES)
        if not completion.indexed:
            yield Violation(at, "the replicas have no index", "set completion.indexed: true, or remove it")
        if spec.restart_policy.policy is RestartPolicyKind.ON_FAILURE:
            what = "a limit for each index cannot be used with the policy OnFailure"
            yield Violation("spec.restartPolicy.policy", what, "use Never")
    if (failed := completion.max_failed_indexes) is not None:
        at = f"{path}.maxFailedIndexes"
        yield from bounded(failed, at, lowest=0, highest=max(1, completion.completions))
        if retries is None:
            yield Violation(at, "no index fails without a limit on its retries", "set completion.maxRetriesPerIndex")
