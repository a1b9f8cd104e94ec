"""Defines the names by which coordinators, agents and policies know the built-in worker."""

from __future__ import annotations

from typing import Final

from cloudless.core.spec import WorkloadSpec, all_containers

NAME: Final = "cloudless-worker"  # of its workload and of its service account, which is no resource
# There is no such registry (RFC 6761). Each agent assembles this image from its own installation.
IMAGE: Final = "builtin.cloudless.invalid/worker:v1"
FEATURE: Final = "containerd.builtin-worker"
CHANNEL_TASK: Final = "channel"  # the one built-in task type that the coordinators do themselves
NOTIFY_TASK: Final = "notify"  # a notification to a webhook or by mail
ANSWER_BY_LINK: Final = "answerByLink"  # in `Work.headers` of an approval whose notifications carry an answer link
SECRET_HEADER: Final = "secret:"  # noqa: S105  in `Work.headers`: followed by a purpose; the value is NAME/KEY


def is_worker(workload: str, spec: WorkloadSpec) -> bool:
    """Returns whether the replicas of a workload get the credential of the built-in worker."""
    return workload == NAME == spec.service_account and all(
        container.image == IMAGE for container in all_containers(spec)
    )
