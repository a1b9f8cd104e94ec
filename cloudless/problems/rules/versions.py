"""Finds version skew. Two builds of one release differ too: a checkout may be months behind under one number."""

import re
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Final

from cloudless.core.oldest_release import OLDEST_RELEASE, is_outdated
from cloudless.problems.model import Facts, Problem, Severity

if TYPE_CHECKING:
    from cloudless.api.v1 import upgrade_pb2

_NAMED_MAX: Final = 5


def problems(facts: Facts) -> Iterator[Problem]:
    """Yields problems for a stopped upgrade, release keys, and coordinators' or agents' version skew."""
    upgrade = facts.upgrade.status.upgrade if facts.upgrade is not None else None
    if upgrade is not None and upgrade.stop.reason not in ("", "Cancelled"):
        lines = upgrade.stop.message.strip().splitlines() or [upgrade.stop.reason]
        cause = f"the upgrade to {upgrade.release} stopped: {lines[0]}"
        step = "see `cloudlessctl upgrade --status`; then upgrade to a fixed release, or use --retry or --cancel"
        yield Problem(Severity.ERROR, "upgrade", "", "UpgradeStopped", cause, step)
    if facts.upgrade is not None:
        yield from _of_keys(facts.upgrade)
    members = _coordinator_versions(facts)
    versions = sorted(set(members.values()), key=lambda version: (release(version), version))
    if len(versions) > 1:
        step = "finish the upgrade: features of the newer version are rejected until then"
        yield Problem(Severity.WARNING, "versions", "", "VersionSkew", f"version skew: {_by_version(members)}", step)
    agents = {view.node.id: view.node.device.agent_version for view in facts.nodes or ()}
    for name, own in agents.items():
        if is_outdated(own):
            cause = f"runs version {own}, which is before {OLDEST_RELEASE}: it keeps its replicas, and gets no new work"
            step = "run `cloudlessctl upgrade`; if the node has no updater, `cloudlessctl upgrade --status` says so"
            yield Problem(Severity.WARNING, "node", name, "AgentOutdated", cause, step)
    skewed = {
        name: own for name, own in agents.items() if versions and all(_differs(own, version) for version in versions)
    }
    if skewed:
        cause = f"version skew: {_by_version(skewed)}, and the coordinators {' and '.join(versions)}"
        if any(release(own) > release(versions[-1]) for own in skewed.values()):
            step = "upgrade the coordinators first, then the other agents"
        else:
            step = "install the coordinators' version on these nodes with `cloudlessctl upgrade`; replicas keep running"
        yield Problem(Severity.WARNING, "agents", "", "VersionSkew", cause, step)


def _of_keys(answer: upgrade_pb2.GetUpgradeResponse) -> Iterator[Problem]:
    """Yields a warning if machines trust different release keys. A machine runs any code that its pinned key has
    signed, so one that missed a replacement is still exposed."""
    pinned, current = {key.key_id: list(key.machines) for key in answer.trusted_keys}, answer.release_key_id
    if len({*pinned, current} - {""}) < 2:
        return
    parts = [f"{_named(names)} {'trust' if names[1:] else 'trusts'} {key}" for key, names in pinned.items()]
    parts = [*parts[:_NAMED_MAX], *([f"new machines get {current}"] if current else [])]
    step = (
        "`cloudlessctl machine trust` shows which key is yours; give it to the other machines with "
        "`cloudlessctl machine trust HOST...`, then run `cloudlessctl upgrade`"
    )
    yield Problem(
        Severity.WARNING, "upgrade", "", "ReleaseKeysDiffer", f"release keys differ: {'; '.join(parts)}", step
    )


def _named(names: list[str]) -> str:
    """Joins the first few names with commas, and appends how many more there are."""
    return ", ".join(names[:_NAMED_MAX]) + (f" and {len(names) - _NAMED_MAX} more" if names[_NAMED_MAX:] else "")


def _coordinator_versions(facts: Facts) -> dict[str, str]:
    """Returns each coordinator's version as recorded in the log, so that offline ones count too."""
    newest = max(facts.coordinators, key=lambda status: status.applied_index, default=None)
    members = (view.coordinator for view in newest.coordinators) if newest is not None else ()
    return {member.id: member.version for member in members if member.version and not member.removed}


def _differs(one: str, other: str) -> bool:
    """Returns whether two versions are known to differ, in their release or in the digest of their sources."""
    if not (release(one) and release(other)):
        return False
    digests = {version.partition("+")[2] for version in (one, other)} - {""}
    return release(one) != release(other) or len(digests) > 1


def _by_version(versions: Mapping[str, str]) -> str:
    """Returns a text that says which machines run each version."""
    parts = []
    for version in sorted(set(versions.values())):
        names = sorted(name for name, own in versions.items() if own == version)
        parts.append(f"{_named(names)} {'run' if names[1:] else 'runs'} {version}")
    return "; ".join(parts[:_NAMED_MAX]) + ("; and others" if parts[_NAMED_MAX:] else "")


def release(version: str) -> tuple[int, ...]:
    """Parses a version such as `0.2.1.dev3` as (0, 2, 1); empty if it is not a version."""
    found = re.match(r"(\d+)\.(\d+)(?:\.(\d+))?", version)
    return tuple(int(part or 0) for part in found.groups()) if found else ()
