"""The users and groups that a process may request if the agent is not root."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from cloudless.agent.runtime.process import confine, findings
from cloudless.agent.runtime.process.cgroups import Cgroups
from cloudless.agent.runtime.process.state import ReplicaDirectory
from cloudless.agent.runtime_api import Sandbox
from cloudless.core.spec import Container, SecurityContext, WorkloadSpec
from cloudless.errors import FailedPrecondition

# Ids that are neither this test's user nor its group.
OTHER = max(os.geteuid(), os.getegid()) + 1


@pytest.fixture
def confinement() -> confine.Confinement:
    probes = {name: findings.ProbeResult(False, "") for name in findings.NAMES}
    return confine.Confinement(False, "amd64", probes, Cgroups(), own_users=False)


@pytest.mark.parametrize(
    ("context", "told"),
    [
        (SecurityContext(run_as_user=OTHER), f"the process runtime on this node cannot provide user {OTHER}"),
        (SecurityContext(run_as_group=OTHER), f"the process runtime on this node cannot provide group {OTHER}"),
    ],
)
def test_another_user_or_group_is_refused_and_not_ignored(
    confinement: confine.Confinement, tmp_path: Path, context: SecurityContext, told: str
) -> None:
    container = Container(name="main", process=("true",), security_context=context)
    sandbox = Sandbox("web-1", "default", "web", 1, WorkloadSpec(containers=(container,)))
    folder = ReplicaDirectory(tmp_path, "web-1")
    with pytest.raises(FailedPrecondition) as refused:
        confine.record(sandbox, container, folder=folder, group="", confinement=confinement, proxy={})
    assert (refused.value.reason, refused.value.message) == ("FeatureMissing", told)
    assert refused.value.remedy
