"""Policies on users also hold for `exec -u`."""

from dataclasses import replace

import pytest

from cloudless.coordinator.access.core.policy.admission import Denied, admit_exec
from cloudless.coordinator.access.policies.state import PutPolicy
from cloudless.core.spec import SecurityContext
from cloudless.errors import InvalidArgument
from cloudless.manifest import Source, parse
from cloudless.testing.fakes.fabric_model import Fabric, service

POLICY = """
apiVersion: cloudless.dev/v1
kind: Policy
metadata: {name: users}
spec:
  rules:
    - {name: ids, effect: allow, securityContext: %s}
"""


def admit(condition, user):
    fabric = Fabric()
    fabric.join("a")
    fabric.put("web", replace(service(), security_context=SecurityContext(run_as_user=1000, run_as_group=1000)))
    fabric.settle()
    parsed = parse([Source("policy.yaml", POLICY % condition)], namespace="default")
    assert not parsed.problems
    (policy,) = parsed.documents
    assert fabric.apply(PutPolicy(policy.metadata, policy.spec)).result.accepted
    admit_exec(fabric.state, fabric.replicas("web")[0], "", user, actor="user/alice", role="operator")


@pytest.mark.parametrize(
    ("condition", "allowed", "denied"),
    [
        ("{runAsNonRoot: true}", ["33", "33:0"], ["0", "root", "00:5"]),
        ("{runAsUser: ['1000-1999']}", ["1500"], ["0", "2000", "www-data"]),
        ("{runAsGroup: ['1000-1999']}", ["0:1500"], ["1000", "1000:0", "1000:wheel"]),
        ("{readOnlyRootFilesystem: true}", ["0"], []),  # the replica violates this policy anyway
    ],
)
def test_only_a_user_that_the_container_could_have_is_admitted(condition, allowed, denied):
    for user in allowed:
        admit(condition, user)
    for user in denied:
        with pytest.raises(Denied, match="users"):
            admit(condition, user)


@pytest.mark.parametrize("user", [":5", "a:b:c", "-1", "a b", "4294967296"])
def test_a_malformed_user_is_refused(user):
    with pytest.raises(InvalidArgument, match="is not a user"):
        admit("{runAsNonRoot: true}", user)
